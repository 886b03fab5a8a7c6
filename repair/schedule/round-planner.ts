import type { Clock } from '../../core/ports.ts'
import { counterpart } from '../../ring/counterpart.ts'
import type { Ring } from '../../ring/ring.ts'
import type { MerkleTrees } from '../../storage/merkle/merkle-trees.ts'
import type { RepairHealth } from '../anti-entropy/session-limits.ts'
import type { WatermarkFacts } from '../tombstones/watermark-facts.ts'
import type { WatermarkLag } from '../tombstones/watermark-lag.ts'
import type { Ledger } from './ledger.ts'

export interface RoundPlannerOptions {
  readonly selfId: string
  readonly intervalMs: number
  readonly clock: Clock
  readonly ring: () => Ring
  readonly health: RepairHealth
  /** Whether the node, which may be this one, has room for values. */
  readonly hasRoom: (id: string) => boolean
  /** Whether the node, which may be this one, serves no reads or casts no votes until it is repaired. */
  readonly isBehind: (id: string) => boolean
  /** The peer's `RoundPlanner.isRepairing`, from its heartbeats. */
  readonly isPeerRepairing: (peer: string) => boolean
  /** The number of hints that this node has delivered since its start. */
  readonly hintsDelivered: () => number
  readonly upForMs: (peer: string) => number
  /** The region in which a member holds replicas. It is empty unless replicas are counted by region. */
  readonly countedRegionOf: (id: string) => string
  /** A number that grows with every change of the partition's rows. */
  readonly changesIn: (partition: number) => number
  readonly trees: Pick<MerkleTrees, 'changes'>
  readonly lag: Pick<WatermarkLag, 'awaitsProof'>
  readonly facts: Pick<WatermarkFacts, 'lacksProof' | 'hasNewWatermark'>
}

/** Every partition is compared with every replica once in this many intervals, changed or not. */
export const fullRoundIntervals = 15
/** The time since the rows last changed is counted in *stages*, of which this many make one interval. */
export const stagesPerInterval = 10
/** The last stage. Each stage up to this one brings an early round, so that proofs follow soon after the writes. */
const stagesMax = 8
/** The stages that the delegates get to begin their sessions after a link has returned. */
const delegateStartStages = 3
/** The time within which all links to a region reconnect. It is longer than the backoff of a link. */
const returnMs = 5000
/** The longest that a pair waits for the delegates after its link has returned. By default it is a day. */
const healingIntervalsMax = 1440

/**
 * Chooses the partitions of a background round (docs/internals/repair.md#regions).
 *
 * - A partition is compared if it has changed, if its watermark waits for a proof, or in the full round.
 * - Between two regions, only the two *delegates* of a partition compare it.
 * - The other pairs compare in the full round, and until their first proof since the start or since damage. The watermark
 *   needs those proofs. Whatever their reason, they wait until the delegates have spread the rows.
 */
export class RoundPlanner {
  readonly #options: RoundPlannerOptions
  readonly #ledger: Pick<Ledger, 'entry'>
  /** By peer and partition: the value of `changesIn` when they were last equal, or `outdated` if the peer has been down since. */
  readonly #equalAt = new Map<string, Map<number, number | 'outdated'>>()
  /** The number of changes in all trees at the previous step. Null before the first step. */
  #changes: number | null = null
  /** The monotonic times at which rows last changed, and at which repair last moved rows. */
  #changedMs = 0
  #repairedMs = -Infinity
  #hintsDelivered = 0

  constructor(options: RoundPlannerOptions, ledger: Pick<Ledger, 'entry'>) {
    this.#options = options
    this.#ledger = ledger
  }

  /** Whether this node has moved rows within half an interval, as hints or in a session. */
  get isRepairing(): boolean {
    const { clock, intervalMs } = this.#options
    return clock.monotonic() - this.#repairedMs < intervalMs / 2
  }

  /** Notes whether rows have changed or hints were delivered. Call it before each step of the scheduler. */
  observe(): void {
    const { trees, clock, hintsDelivered } = this.#options
    if (hintsDelivered() > this.#hintsDelivered) this.noteRepairing()
    this.#hintsDelivered = hintsDelivered()
    if (trees.changes !== this.#changes) this.#changedMs = clock.monotonic()
    this.#changes = trees.changes
  }

  /** The number of stages for which neither the rows nor the link to the peer have changed, up to `stagesMax`. */
  stageWith(peer: string): number {
    const { clock, intervalMs, upForMs } = this.#options
    const calmMs = Math.min(clock.monotonic() - this.#changedMs, upForMs(peer))
    return Math.min(stagesMax, Math.floor((calmMs * stagesPerInterval) / intervalMs))
  }

  /** Records that a session has found the partition equal with the peer. */
  foundEqual(peer: string, partition: number): void {
    const equalAt = this.#equalAt.getOrInsertComputed(peer, () => new Map())
    equalAt.set(partition, this.#options.changesIn(partition))
  }

  /** Records that a session is shipping rows to or from this node, or has just done so. */
  noteRepairing(): void {
    this.#repairedMs = this.#options.clock.monotonic()
  }

  /** Forgets which partitions were equal, because the peer may have another disk now. */
  forget(peer: string): void {
    const equalAt = this.#equalAt.get(peer)
    if (equalAt === undefined) return
    for (const partition of equalAt.keys()) equalAt.set(partition, 'outdated')
  }

  /**
   * Whether a session of the peer, which found the `equal` partitions equal, counts as this node's next round. It does not
   * if it omits a partition that this node has to compare. The peer does not know which comparisons this node needs after
   * its start, and under load the peer's rounds would otherwise postpone them until the full round.
   */
  isWholeRound(peer: string, shared: readonly number[], equal: ReadonlySetLike<number>): boolean {
    const rest = shared.filter((partition) => !equal.has(partition))
    if (equal.size === 0 || rest.some((partition) => this.#isRegular(peer, partition))) return false
    return this.roundWith(peer, rest).length === 0
  }

  /** The shared partitions that a round with the peer has to compare now. */
  roundWith(peer: string, shared: readonly number[]): number[] {
    const { selfId, countedRegionOf, facts } = this.#options
    const isNearAndUp = (id: string) =>
      countedRegionOf(id) === countedRegionOf(selfId) && this.#isRunning(id)
    return shared.filter((partition) => {
      const isStale = this.#isStale(peer, partition)
      if (!this.#isRegular(peer, partition)) {
        const isNeeded = isStale || facts.lacksProof(peer, partition)
        return isNeeded && !this.awaitsDelegates(peer, partition)
      }
      if (isStale || this.#hasNews(peer, partition)) return true
      // The proofs of other pairs are worth fetching only if all replicas can give theirs before the full round.
      const { ring, lag } = this.#options
      const canComplete = ring().replicas(partition).every(isNearAndUp)
      if (lag.awaitsProof(peer, partition, canComplete)) return true
      // Otherwise the peer does not ask for them, so the replica that has them all passes its watermark on.
      return !canComplete && facts.hasNewWatermark(peer, partition)
    })
  }

  /**
   * Whether the key logs should name all differences of the partition: it has been equal since the peer connected, and has
   * no priority mark. See `SessionSpec.mayFollowLogs`.
   */
  mayFollowLogs(peer: string, partition: number): boolean {
    const hasBeenEqual = typeof this.#equalAt.get(peer)?.get(partition) === 'number'
    return hasBeenEqual && this.#ledger.entry(partition, peer).priority === null
  }

  /** Whether the partition has not been equal with the peer since this node started, or is due for its full round. */
  #isStale(peer: string, partition: number): boolean {
    const { clock, intervalMs } = this.#options
    const { lastEqualMs } = this.#ledger.entry(partition, peer)
    if (!this.#equalAt.get(peer)?.has(partition)) return true
    // The wall clock may have been set back.
    return Math.abs(clock.now() - (lastEqualMs ?? 0)) >= fullRoundIntervals * intervalMs
  }

  /** Whether the rows may have changed since the two were last equal. */
  #hasNews(peer: string, partition: number): boolean {
    return this.#equalAt.get(peer)?.get(partition) !== this.#options.changesIn(partition)
  }

  /**
   * Whether this node and the peer must leave the partition to its delegates for now. Rows that are on their way through
   * the delegates would otherwise cross between the regions again. Neither of the two takes part in those sessions, so
   * they wait while any replica reports that it moves rows.
   */
  awaitsDelegates(peer: string, partition: number): boolean {
    if (this.#isRegular(peer, partition)) return false
    const { selfId, ring, intervalMs, upForMs, isBehind, isPeerRepairing, clock } = this.#options
    const intervals = upForMs(peer) / intervalMs
    // The delegates need some time to begin.
    if (intervals < 1 && this.stageWith(peer) < delegateStartStages) return true
    // A busy cluster always moves some rows, and the watermark waits for this pair. So the wait is no longer than the outage was.
    const { lastEqualMs } = this.#ledger.entry(partition, peer)
    const outage = lastEqualMs === null ? 0 : (clock.now() - lastEqualMs) / intervalMs - intervals
    const waitIntervals =
      isBehind(selfId) || isBehind(peer) ? Infinity : Math.max(fullRoundIntervals, outage)
    if (intervals >= Math.min(waitIntervals, healingIntervalsMax)) return false
    return this.isRepairing || ring().replicas(partition).some(isPeerRepairing)
  }

  /** Whether this node and the peer are in one region, or are the partition's delegates between theirs. */
  #isRegular(peer: string, partition: number): boolean {
    const { selfId, countedRegionOf, upForMs } = this.#options
    if (countedRegionOf(peer) === countedRegionOf(selfId)) return true
    if (!this.#isDelegate(selfId, partition, this.#isRunning)) return false
    // The links to a region return one by one. If the first to return became the delegate for all, rows would cross twice.
    const isReturning = upForMs(peer) < returnMs
    return this.#isDelegate(peer, partition, (id) => isReturning || this.#isRunning(id))
  }

  /**
   * Whether the node is its region's delegate for the partition. The partitions take turns among the region's replicas
   * that count as up. A replica with a full disk is the last choice, because it would keep the values from its whole
   * region. So is a replica that is behind, because its neighbours have the rows that it would fetch from the other region,
   * and so is a slow replica.
   */
  #isDelegate(id: string, partition: number, countsAsUp: (id: string) => boolean): boolean {
    const { ring, hasRoom, isBehind, health, countedRegionOf } = this.#options
    const replicas = ring().replicas(partition)
    const neighbours = replicas.filter((other) => countedRegionOf(other) === countedRegionOf(id))
    const isPreferred = (other: string) =>
      hasRoom(other) && !isBehind(other) && health.isWithinReach(other)
    return counterpart(neighbours, partition, countsAsUp, isPreferred) === id
  }

  readonly #isRunning = (id: string): boolean => this.#options.health.isOperational(id)
}
