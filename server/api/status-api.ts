import type { ReportOf } from '../../core/report-of.ts'
import type { QuorumSpec } from '../../ring/replication.ts'
import type { ConfigReport } from '../config/config-report.ts'
import type { ClusterDescription } from '../status/describe-cluster.ts'
import type { ClusterLoad } from '../status/schemas.ts'
import type { clientRingSchema, ringSchema, statusSchema } from './status-schemas.ts'

/** The body of `GET /admin/status` without the overview of the cluster. */
export type LocalStatus = Omit<ReportOf<typeof statusSchema>, 'overview'>
export type RingReport = ReportOf<typeof ringSchema>
export type ClientRing = ReportOf<typeof clientRingSchema>

/** Describes this node and the cluster. Only the calls that return a promise ask other nodes. */
export interface StatusApi {
  local(): LocalStatus
  /** Asks all members. Concurrent callers share one result. */
  describeCluster(): Promise<ClusterDescription>
  /** Shows in the status whether this node is about to stop. A later `describeCluster` has only answers from after this call. */
  announceStop(isAnnounced: boolean): void
  /** Adds up the load of the last `seconds`, of one node or host, or of all nodes if `nodeOrHost` is null. */
  load(seconds: number, stepSeconds: number, nodeOrHost: string | null): Promise<ClusterLoad>
  ring(): RingReport
  clientRing(): ClientRing
  /** Returns the settings in force, without secrets. */
  settings(): ConfigReport
  /** Returns how many replicas a key has. */
  replicaCount(): number
  /** Returns how many replicas a quorum needs in the newest layout, if this node coordinates. */
  quorumSize(spec: QuorumSpec): number
  clusterSize(): { readonly otherNodes: number; readonly partitions: number }
  /** Returns the ids of the other members of the ring that run on this host. */
  siblingMembers(): readonly string[]
  /** Returns the advertised HTTP addresses of all members. */
  memberAddresses(): readonly string[]
  /** Returns a text that changes after a failure, an alarm or an operator's action. */
  fingerprint(): string
}
