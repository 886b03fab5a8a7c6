import { getOrCreate } from '../../core/maps.ts'
import type { Clock } from '../../core/ports.ts'
import { counterpart } from '../../ring/counterpart.ts'
import type { Ring } from '../../ring/ring.ts'
import type { MerkleTrees } from '../../storage/merkle/merkle-trees.ts'
import type { WatermarkFacts } from '../tombstones/watermark-facts.ts'
import type { WatermarkLag } from '../tombstones/watermark-lag.ts'
import type { Ledger } from './ledger.ts'

export interface RoundPlannerOptions {
  readonly selfId: string
  readonly intervalMs: number
  readonly clock: Clock
  readonly ring: () => Ring
  readonly isUp: (peer: string) => boolean
  /** Whether the node, which may be this one, has room for values. */
  readonly hasRoom: (id: string) => boolean
  /** Whether the node, which may be this one, serves no reads or casts no votes until it is repaired. */
  readonly isBehind: (id: string) => boolean
  /** The peer's `RoundPlanner.isRepairing`, from its heartbeats. */
  readonly isPeerRepairing: (peer: string) => boolean
  /** The number of hints that this node has delivered since its start. */
  readonly hintsDelivered: () => number
  readonly upForMs: (peer: string) => number
  readonly regionOf: (id: string) => string
  /** A number that grows with every change of the partition's rows. */
  readonly changesIn: (partition: number) => number
  readonly trees: Pick<MerkleTrees, 'changes'>
  readonly lag: Pick<WatermarkLag, 'awaitsProof'>
  readonly facts: Pick<WatermarkFacts, 'hasUpdatesFor' | 'awaitsConfirmation'>
}

/** Every partition is compared with every replica once in this many intervals, changed or not. */
export const fullRoundIntervals = 15
/** When the rows stop changing, this many early rounds follow, `stagesPerInterval` in one interval. */
const stagesMax = 8
export const stagesPerInterval = 10
/** The time within which all links to a region reconnect. It is longer than the backoff of a link. */
const returnMs = 5000
/** The longest that a pair waits for the delegates after its link has returned. By default it is a day. */
const healingIntervalsMax = 1440

/**
 * Chooses the partitions of a background round (docs/decisions/0033-repair-between-regions.md).
 *
 * - A partition is compared if it has changed, if its watermark waits for a proof, or in the full round.
 * - Between two regions, only the two *delegates* of a partition compare it.
 * - The other pairs compare once after the start and in the full round, as a check that does not rely on a third node.
 *   They also compare while one of the two may not vouch for its rows until it has a proof with the other. Whatever
 *   their reason, they wait until the delegates have spread the rows.
 */
export class RoundPlanner {
  readonly #options: RoundPlannerOptions
  readonly #ledger: Pick<Ledger, 'entry'>
  /** By peer and partition: `changesIn` when they were last equal; -1 if the peer has been down since. */
  readonly #equalAt = new Map<string, Map<number, number>>()
  #lastChange = { changes: -1, atMs: 0 }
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

  /** Call it before each step of the scheduler. */
  observe(): void {
    const { trees, clock, hintsDelivered } = this.#options
    if (hintsDelivered() > this.#hintsDelivered) this.repaired()
    this.#hintsDelivered = hintsDelivered()
    const { changes } = trees
    if (changes !== this.#lastChange.changes)
      this.#lastChange = { changes, atMs: clock.monotonic() }
  }

  /** How long neither the rows nor the link to the peer have changed, from 0 to `stagesMax`. */
  stageWith(peer: string): number {
    const { clock, intervalMs, upForMs } = this.#options
    const calmMs = Math.min(clock.monotonic() - this.#lastChange.atMs, upForMs(peer))
    return Math.min(stagesMax, Math.floor((calmMs * stagesPerInterval) / intervalMs))
  }

  foundEqual(peer: string, partition: number): void {
    getOrCreate(this.#equalAt, peer, () => new Map()).set(
      partition,
      this.#options.changesIn(partition)
    )
  }

  /** Records that a session is shipping rows to or from this node, or has just done so. */
  repaired(): void {
    this.#repairedMs = this.#options.clock.monotonic()
  }

  /** Forgets which partitions were equal, because the peer may have another disk now. */
  forget(peer: string): void {
    const equalAt = this.#equalAt.get(peer)
    for (const partition of equalAt?.keys() ?? []) equalAt?.set(partition, -1)
  }

  /**
   * Whether a session of the peer counts as this node's next round. The peer does not know of the sessions that this
   * node needs after its start, and under load its rounds would postpone them until the full round.
   */
  isWholeRound(peer: string, shared: readonly number[], equal: ReadonlySetLike<number>): boolean {
    const rest = shared.filter((partition) => !equal.has(partition))
    if (equal.size === 0 || rest.some((partition) => this.#isRegular(peer, partition))) return false
    return this.roundWith(peer, rest).length === 0
  }

  /** The shared partitions that a round with the peer has to compare now. */
  roundWith(peer: string, shared: readonly number[]): number[] {
    const { clock, intervalMs, changesIn } = this.#options
    const fullRoundMs = fullRoundIntervals * intervalMs
    const stage = this.stageWith(peer)
    const { selfId, ring, isUp, regionOf, lag, facts } = this.#options
    const isFar = regionOf(peer) !== regionOf(selfId)
    return shared.filter((partition) => {
      const equalAt = this.#equalAt.get(peer)?.get(partition)
      const lastEqualMs = this.#ledger.entry(partition, peer).lastEqualMs ?? 0
      const isStale = equalAt === undefined || Math.abs(clock.now() - lastEqualMs) >= fullRoundMs
      if (!this.#isRegular(peer, partition)) {
        const isNeeded = isStale || facts.awaitsConfirmation(peer, partition)
        return isNeeded && !this.awaitsDelegates(peer, partition)
      }
      if (isStale || equalAt !== changesIn(partition) || facts.hasUpdatesFor(peer, partition))
        return true
      // Proofs of other pairs are worth fetching only if all replicas can give theirs. Delegates send theirs as updates.
      const replicas = ring().replicas(partition)
      const fetches =
        (!isFar || stage === stagesMax) && replicas.every((id) => id === selfId || isUp(id))
      return lag.awaitsProof(peer, partition, fetches)
    })
  }

  /**
   * Whether this node and the peer must leave the partition to its delegates for now. Rows that are on their way through
   * the delegates would otherwise cross between the regions again. Neither of the two takes part in those sessions, so
   * they wait while any replica reports that it moves rows.
   */
  awaitsDelegates(peer: string, partition: number): boolean {
    if (this.#isRegular(peer, partition)) return false
    const { selfId, ring, intervalMs, upForMs, isBehind, isPeerRepairing, facts } = this.#options
    const intervals = upForMs(peer) / intervalMs
    // The delegates need some time to begin.
    if (intervals < 1 && this.stageWith(peer) < 3) return true
    // An overloaded cluster always moves some rows, and a node that has crashed holds up the watermark until its proof.
    const isPressing = facts.awaitsConfirmation(peer, partition) && !isBehind(selfId)
    if (intervals >= (isPressing ? fullRoundIntervals : healingIntervalsMax)) return false
    return this.isRepairing || ring().replicas(partition).some(isPeerRepairing)
  }

  /** Whether this node and the peer are in one region, or are the partition's delegates between theirs. */
  #isRegular(peer: string, partition: number): boolean {
    const { selfId, regionOf } = this.#options
    if (regionOf(peer) === regionOf(selfId)) return true
    // The links to a region return one by one. If the first to return became the delegate for all, rows would cross twice.
    const isReturning = this.#options.upForMs(peer) < returnMs
    return (
      this.#isDelegate(selfId, partition, false) && this.#isDelegate(peer, partition, isReturning)
    )
  }

  /**
   * A region's delegate is its counterpart among the replicas, with the partition as the salt. A replica with a full disk
   * is the last choice, because it would keep the values from its whole region. So is a replica that is behind,
   * because its neighbours have the rows that it would fetch from the other region.
   */
  #isDelegate(id: string, partition: number, assumesUp: boolean): boolean {
    const { selfId, ring, isUp, hasRoom, isBehind, regionOf } = this.#options
    const region = ring()
      .replicas(partition)
      .filter((other) => regionOf(other) === regionOf(id))
    const countsAsUp = (other: string) => assumesUp || other === selfId || isUp(other)
    return (
      counterpart(region, partition, countsAsUp, (other) => hasRoom(other) && !isBehind(other)) ===
      id
    )
  }
}
