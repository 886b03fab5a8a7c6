import type { PartitionOutcome } from './session-outcome.ts'
import type { FactName, SessionObserver, SessionScope } from './session-ports.ts'

/** What the initiator of a session is asked to do. */
export interface SessionSpec {
  readonly peer: string
  /** The partitions to compare, the most urgent first. A partition that another session has locked ends as `busy`. */
  readonly partitions: readonly number[]
  /** Default: all keys. Only a catch-up may have a narrower scope. */
  readonly scope?: SessionScope
  /** The report table to prove. It must be older than every snapshot of the session. */
  readonly table: FactName
  /** When the two nodes connected, by the wall clock. An earlier write cannot still be in transit between them. */
  readonly connectedSinceMs: number
  /** Counts differences, but ships and proves nothing. */
  readonly dryRun?: boolean
  /**
   * Makes the session a catch-up, which fills a partition or completes a layout. It fetches every write that the peer
   * had at the start, and requires a peer that is not behind. It does not wait for the two to be equal: clients may
   * keep writing, and the peer's disk may be full. It therefore records no proof of the pair.
   */
  readonly catchesUp?: boolean
  /** By partition, the peer's low bound that a catch-up is to adopt. The peer must judge this node's versions below it. */
  readonly lowBounds?: ReadonlyMap<number, number>
  /**
   * Whether the partition may do without a proof while either side deletes a large dropped bucket. All its leaves differ
   * then, and no log explains them, so the session compares only the keys that the logs name. Default: no partition may.
   */
  readonly mayFollowLogs?: ((partition: number) => boolean) | undefined
  /** Partitions whose trees both sides first recompute from the rows. */
  readonly recompute?: readonly number[]
  /** The partitions whose own trees this node need not recompute again. The sessions of a run share the set, and add to it. */
  readonly recomputedHere?: Set<number>
  readonly observer?: SessionObserver | undefined
  /** Receives the partitions that are finished and unlocked while the session continues. */
  readonly onReleased?: (outcomes: ReadonlyMap<number, PartitionOutcome>) => void
}
