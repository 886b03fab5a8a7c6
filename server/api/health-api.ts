import type { Registry } from 'prom-client'

/** One condition of `/readyz`, and its present state in words. */
export interface HealthCheck {
  readonly name: string
  readonly ok: boolean
  readonly detail: string
}

/** Tells whether this node can serve clients. No call asks another node. */
export interface HealthApi {
  /** Resolves when the node has started. A node that founds a cluster of one has done so by then. */
  readonly started: Promise<void>
  /** Returns null while the node belongs to no cluster. */
  clusterId(): string | null
  ringEpoch(): string
  /** The node is ready if all of these checks pass. */
  readiness(): readonly HealthCheck[]
  /** The further checks of `/readyz?quorum`, which tell a load balancer whether to send requests here. */
  quorumChecks(): readonly HealthCheck[]
  isStopping(): boolean
  /** Whether the node is cut off from most replicas. */
  isCutOff(): boolean
  /** Returns the Prometheus registry with the present values of all metrics. */
  scrape(): Promise<Registry>
}

/** What the supervisor of a host needs from the node of one process. */
export interface SupervisedApi {
  /** Whether the newest layout in force and the target layout both include the node. */
  isInLayout(): boolean
  isRemoved(): boolean
  /** Whether the node serves data, and the cluster can do without it. */
  isDispensable(): boolean
  /** Makes these processes of the host leave the cluster in one membership change. */
  leaveTogether(ids: readonly string[]): void
}
