import { assert } from '../../core/assert.ts'
import { increaseCount } from '../../core/maps.ts'
import type { Log, RandomSource } from '../../core/ports.ts'
import { hintRowKey } from '../../storage/hints/hint-row.ts'
import type { Hint, HintStore } from '../../storage/hints/hint-store.ts'
import { type ObjectKey, rowAfter } from '../../storage/rows/keys.ts'
import type { Needs } from '../../storage/rows/row-loader.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { Generations } from '../../storage/rows/stored-bucket.ts'
import type { Versions } from '../../storage/versions/version.ts'
import { kindOfObject } from '../../storage/versions/write-kind.ts'
import type { Budget } from '../pacing/budget.ts'
import { type HintRoute, type HintRouteOptions, routeHint } from './hint-route.ts'
import type { HintClaim, RegionHints } from './region-hints.ts'
import type { DeliveryOutcome, DeliveryVerdict } from './send-window.ts'
import type { TargetQueue } from './target-queue.ts'

export interface HintPassOptions extends HintRouteOptions {
  readonly store: Pick<Store, 'withRows'>
  readonly hints: HintStore
  readonly random: RandomSource
  readonly log: Log
  readonly budget: Budget
  readonly generations: Generations
  readonly partitionOf: (key: ObjectKey) => number
  readonly ringEpoch: () => string
  /** Sends an object to nodes, possibly this one, and reports on each. An acknowledgement means it is synced there. */
  readonly send: (
    to: readonly string[],
    key: ObjectKey,
    versions: Versions,
    bytesInFlight: number,
    done: (node: string, outcome: DeliveryOutcome) => void
  ) => void
  /** Called when a hint went to other replicas. Its target then needs anti-entropy in the partition soon. */
  readonly onRangeMissed: (partition: number, target: string) => void
}

/** The totals of all passes since the node started. */
export interface DeliveryTotals {
  delivered: number
  /** The number of expired hints that went to the other replicas instead of their target. */
  expired: number
  /** The number of failed sends, by reason. */
  readonly failures: Map<string, number>
  /** The number of hints that were delivered or became obsolete, by target. */
  readonly doneByTarget: Map<string, number>
}

type OnVerdict = (to: string, verdict: DeliveryVerdict) => void

interface Deletion {
  /** The kind of the hint's route, or `drop` if its bucket was dropped. */
  readonly how: 'deliver' | 'handOver' | 'drop'
  /** The ring epoch in which the receivers were replicas. */
  readonly epoch: string
}

/** While a target is away, its hints are checked for expiry at most this often. */
const expiryCheckEveryMs = 30_000

/**
 * One scan over the hints of one target. It routes each hint, sends it, and deletes it once enough receivers have it.
 * Every step can be repeated: merging is idempotent, and a hint is deleted only if it is unchanged since it was sent.
 */
export class HintPass {
  readonly #options: HintPassOptions
  readonly #queue: TargetQueue
  readonly #regions: RegionHints
  readonly #totals: DeliveryTotals
  /**
   * Counts the hints that this pass did not deliver. A hint is `stranded` if its target is no longer a replica and too
   * few replicas have taken it, or if another pass had claimed it.
   */
  readonly #left = { overdue: 0, stranded: 0, refused: 0 }
  /** The number of hints that have found receivers. */
  #routed = 0

  constructor(
    options: HintPassOptions,
    queue: TargetQueue,
    regions: RegionHints,
    totals: DeliveryTotals
  ) {
    this.#options = options
    this.#queue = queue
    this.#regions = regions
    this.#totals = totals
  }

  /**
   * Scans to the last hint, unless delivery stops or backs off first. The next pass then resumes where this one ended.
   * Errors: those of the store.
   */
  async run(): Promise<void> {
    const { store, hints, ringEpoch, generations, clock, random, budget } = this.#options
    const queue = this.#queue
    const epoch = ringEpoch()
    const { dropVersion } = generations
    const isFullPass = queue.from === null
    queue.nextExpiryCheckMs = clock.monotonic() + expiryCheckEveryMs
    do {
      const routedBefore = this.#routed
      const slice = await hints.scan(queue.target, queue.from, budget.recovery.rowsAtOnce)
      for (const hint of slice.hints) {
        await store.withRows(hint.key, this.#needsOf(hint), () => this.#deliver(hint))
        if (!queue.isHalted) continue
        // A slow target may take longer for the hints in flight than the backoff lasts. The pass then goes on.
        await queue.drain()
        if (!queue.isHalted) continue
        // A run of refused hints would otherwise end every pass at the same place.
        if (this.#left.refused > 0) queue.from = rowAfter(hintRowKey(hint.target, hint.key))
        return
      }
      queue.from = slice.next
      // Reading hints that cannot be delivered restores no copy.
      const pacer = this.#routed > routedBefore ? budget.recovery : budget.routine
      pacer.handled(slice.hints.length)
      await pacer.sleep()
    } while (queue.from !== null)
    await queue.drain()
    if (this.#left.refused > 0) queue.window.backOff(clock.monotonic(), random)
    // Only a pass that has seen every hint can tell which ones remain.
    if (!isFullPass) return
    queue.overdue = this.#left.overdue
    queue.dropVersion = dropVersion
    if (this.#left.stranded === 0) queue.epoch = epoch
  }

  /** The rows that `#deliver` reads. This node's own row matters only if the hint cannot go to its target. */
  #needsOf(hint: Hint): Needs {
    const { selfId, hints, replicasOf, canTake } = this.#options
    const { target, key, versions } = hint
    const replicas = replicasOf(key)
    const isDirect = replicas.includes(target) && canTake(target, kindOfObject(versions))
    return {
      row: !isDirect && replicas.includes(selfId),
      systemRows: () => hints.rowsOf(this.#regions.targetsRead(hint), key)
    }
  }

  /**
   * Routes a hint and sends it. Resolves when the hint is on its way, or has to stay here. It reads the rows of `#needsOf`
   * before its first `await`, because they are loaded only until then.
   */
  async #deliver(hint: Hint): Promise<void> {
    const { ringEpoch, generations } = this.#options
    if (this.#regions.isTakenAlong(hint)) {
      this.#left.stranded++
      return
    }
    const epoch = ringEpoch()
    if (generations.isDropped(hint.key.bucket)) {
      void this.#delete(hint, { how: 'drop', epoch })
      return
    }
    const route = routeHint(hint, this.#options)
    if (route.kind === 'wait') return this.#countWaiting(hint, route)
    assert(route.isEnough(route.to), 'a hint is routed to enough nodes to be deleted')

    const deletion = { how: route.kind, epoch }
    this.#routed++
    const acknowledged: string[] = []
    if (route.isEnough(acknowledged)) {
      void this.#delete(hint, deletion)
      return
    }
    await this.#sendToAll(hint, route.to, (to, verdict) => {
      // A receiver outside the route is a companion: it had an equal hint, which was delivered with this one.
      const isCompanion = !route.to.includes(to)
      if (verdict !== 'acknowledged') {
        if (isCompanion) return
        if (verdict === 'refused') this.#left.refused++
        if (route.kind === 'deliver' && to !== hint.target) this.#left.stranded++
        return
      }
      // In another ring epoch, the receivers may no longer be replicas.
      if (this.#queue.isClosed() || epoch !== ringEpoch()) return
      if (isCompanion) {
        void this.#delete({ ...hint, target: to }, { how: 'deliver', epoch })
      } else if (!route.isEnough(acknowledged)) {
        acknowledged.push(to)
        if (route.isEnough(acknowledged)) void this.#delete(hint, deletion)
      }
    })
  }

  /** Counts a hint that too few nodes can take now. A target that takes deletes is up, so it has refused the hint's value. */
  #countWaiting({ target }: Hint, route: Extract<HintRoute, { kind: 'wait' }>): void {
    if (route.overdue) this.#left.overdue++
    if (!route.isForTarget) this.#left.stranded++
    else if (this.#options.canTake(target, 'delete')) this.#left.refused++
  }

  /**
   * Sends a hint to its receivers, one group after the other. A backoff stops it only before the first group. Otherwise a
   * replica that refuses every hint would keep them all from the replicas after it, which may be a majority.
   */
  async #sendToAll(hint: Hint, to: readonly string[], onVerdict: OnVerdict): Promise<void> {
    const queue = this.#queue
    for (const [i, group] of this.#regions.group(to).entries()) {
      const claim = this.#regions.claim(hint, group)
      await queue.untilRoom()
      await this.#options.budget.take(hint.bytes, group[0] ?? hint.target)
      const mustStop = i === 0 ? queue.isHalted : queue.isClosed()
      if (mustStop) return claim.release()
      this.#send(hint, group, claim, onVerdict)
    }
  }

  /** Sends a hint to one node, or to several in one other region. */
  #send(hint: Hint, group: readonly string[], claim: HintClaim, onVerdict: OnVerdict): void {
    const { clock, random, send } = this.#options
    const { failures } = this.#totals
    const queue = this.#queue
    const { window } = queue
    const receivers = [...group, ...claim.companions]
    let outstanding = receivers.length
    let worst: DeliveryVerdict = 'acknowledged'
    const sentMs = clock.monotonic()
    window.onSend(hint.bytes)
    send(receivers, hint.key, hint.versions, window.bytesInFlight, (to, { verdict, reason }) => {
      // A companion's failure concerns the queue of that target.
      if (verdict !== 'acknowledged' && group.includes(to)) {
        increaseCount(failures, reason)
        if (worst !== 'backpressure') worst = verdict
      }
      onVerdict(to, verdict)
      outstanding--
      if (outstanding > 0) return
      claim.release()
      // If this hint was the only one in flight, it may itself cause the failure. The next pass therefore resumes after it.
      if (worst === 'backpressure' && window.wasAlone) {
        queue.from = rowAfter(hintRowKey(hint.target, hint.key))
      }
      window.onResponse(worst, { bytes: hint.bytes, sentMs }, clock.monotonic(), random)
      queue.wake()
    })
  }

  /** Deletes a hint unless it has changed since it was read. Never rejects. */
  async #delete({ target, key, objectHash }: Hint, deletion: Deletion): Promise<void> {
    const { hints, onRangeMissed, partitionOf, ringEpoch, log } = this.#options
    const { how, epoch } = deletion
    // The partition is marked first, so that a crash in between costs an extra repair instead of a missing one.
    if (how === 'handOver') onRangeMissed(partitionOf(key), target)
    this.#queue.deleting++
    try {
      await hints.withHints([target], key, () => {
        if (epoch !== ringEpoch()) return
        const result = hints.deleteIfUnchanged(target, key, objectHash)
        if (result === 'deleted') countDeletion(this.#totals, target, how)
        if (how !== 'handOver') hints.forgetHinted(target)
      })
    } catch (error) {
      log.debug({ target, error }, 'could not delete a delivered hint; it will be sent again')
    }
    this.#queue.deleting--
    this.#queue.wake()
  }
}

function countDeletion(totals: DeliveryTotals, target: string, how: Deletion['how']): void {
  if (how === 'deliver') totals.delivered++
  if (how === 'handOver') totals.expired++
  else increaseCount(totals.doneByTarget, target)
}
