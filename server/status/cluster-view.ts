import type { Plain } from '../../core/protobuf.ts'
import type * as schema from '../../proto/gen/anneal/peer/v1/admin_pb.ts'
import type { Member } from '../../ring/member.ts'
import type { PastChange } from '../../ring/membership/history.ts'
import type { Quorum } from '../../ring/quorum.ts'
import type { Ring } from '../../ring/ring.ts'
import type { Overview } from './schemas.ts'

export type NodeFacts = Plain<schema.NodeFacts>
export type NodeFigures = Plain<schema.NodeFigures>
type NodeSpeed = Plain<schema.NodeSpeed>
export type NodeLoad = Pick<
  NodeFigures,
  'cpu' | 'requestsPerSecond' | 'hotKeys' | 'transactionsAcrossKeys' | 'redisRefusals'
> &
  Pick<NodeSpeed, 'p99Ms' | 'shedShare'>
export type PeerLedger = Plain<schema.NodeLedger_Peer>
export type RunningRepair = Plain<schema.RunningRepair>
export type HistoryEntry = Plain<schema.HistoryEntry>
export type LoadStep = Plain<schema.LoadSample>

/** What a node says about itself. admin.proto describes the fields. */
export interface NodeStatus {
  readonly facts: NodeFacts
  readonly ledger: { readonly peers: readonly PeerLedger[] }
  readonly keys: { readonly counts: readonly number[]; readonly live: readonly number[] }
  readonly figures: NodeFigures
  readonly repairs: readonly RunningRepair[]
}

/** The status that a member has reported, with the offset of its clock. */
export interface MemberStatus extends NodeStatus {
  /** The wall clock of the node's machine minus the cluster's time, by Cristian's algorithm. */
  readonly clock: { readonly offsetMs: number; readonly errorMs: number }
}

export interface MemberView extends Member {
  readonly waiting: boolean
  /** This field and the next two come from this node's heartbeats. */
  readonly isReachable: boolean
  readonly acceptsWrites: boolean
  /** The nodes for which the member has no room for more hints. */
  readonly hintsFullFor: readonly string[]
  /** The highest feature level that the member follows; 0 if it is down. */
  readonly featureLevelMax: number
  /** Null if the member was not asked, or has not answered. */
  readonly answer: MemberStatus | null
}

/** Everything that an overview is computed from. */
export interface ClusterView {
  readonly nowMs: number
  readonly ring: Ring
  readonly featureLevel: number
  /** Sorted by id. */
  readonly members: readonly MemberView[]
  /** False if only this node has been asked. */
  readonly hasAskedAll: boolean
  /** The default quorum of a request that a node of the region coordinates. */
  readonly quorumOf: (operation: 'r' | 'w', partition: number, region: string) => Quorum
  readonly hasFallbacks: boolean
  /** Why the cluster has too few members for its quorums. */
  readonly shortage: string | null
  /** The result of `setupDangers`, `indispensablePlaces` and `quotaFindings`. */
  readonly dangers: Overview['findings']
  readonly change: Overview['change']
  readonly pastChanges: readonly PastChange[]
  readonly history: readonly HistoryEntry[]
}
