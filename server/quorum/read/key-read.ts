import type { Trace } from '../../../core/trace.ts'
import type { QuorumSpec } from '../../../ring/replication.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import type { Versions } from '../../../storage/versions/version.ts'
import type { Hold } from '../../process/fair-share.ts'
import type { ReplicaCounts } from '../quorum.ts'
import type { ClientContext } from '../signed-context.ts'

/** The options of a read, with all defaults applied. */
export interface KeyReadOptions {
  readonly r: QuorumSpec
  readonly timeoutMs: number
  /** The client has chosen no timeout, so the timeout grows with the size of the object. */
  readonly isDefaultTimeout?: boolean
  /** Whether fallbacks may answer for replicas that are down. */
  readonly sloppy: boolean
  /** A causal context that the result must cover. */
  readonly atLeast: ClientContext | null
  /** Counts damaged rows for the quorum, for a caller that wants the repair and not the result. */
  readonly countsDamaged?: boolean
  /** The memory of the client's request. Without it, a large object counts as this node's own work. */
  readonly memory?: Hold | undefined
  /** No large copy is fetched for a caller that has disconnected. */
  readonly caller?: { readonly isConnected: boolean } | undefined
  readonly trace?: Trace | undefined
}

export interface KeyRead extends KeyReadOptions {
  readonly key: ObjectKey
  readonly isStable?: boolean
  /** The read is for a peer, which fetches a large object itself, with the memory of its client. */
  readonly isForwarded?: boolean
}

export interface KeyReadResult extends ReplicaCounts {
  /** The merge of all answers, including tombstones. */
  readonly versions: Versions
  /** The quorum was met only with fallbacks, which lack the writes from before the outage. */
  readonly isSloppy: boolean
}
