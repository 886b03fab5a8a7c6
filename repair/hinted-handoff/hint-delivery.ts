import { sumOf } from '../../core/lists.ts'
import type { TimerHandle, Timers } from '../../core/ports.ts'
import { type Deadlines, withTimeLimit } from '../../core/waiting.ts'
import { type DeliveryTotals, HintPass, type HintPassOptions } from './hint-pass.ts'
import { RegionHints, type RegionHintsOptions } from './region-hints.ts'
import { TargetQueue } from './target-queue.ts'

export interface HintDeliveryOptions extends HintPassOptions, RegionHintsOptions {
  readonly timers: Timers
  readonly deadlines: Deadlines
  /** How often to check whether a target is back. */
  readonly pollMs: number
}

const flushMsMax = 10_000

/**
 * The delivering half of hinted handoff. It starts a `HintPass` for each target whose hints may be deliverable, and
 * runs at most one pass per target at a time.
 */
export class HintDelivery {
  readonly #options: HintDeliveryOptions
  readonly #regions: RegionHints
  readonly #queues = new Map<string, TargetQueue>()
  readonly #totals: DeliveryTotals = {
    delivered: 0,
    expired: 0,
    failures: new Map(),
    doneByTarget: new Map()
  }
  #timer: TimerHandle | null = null
  #closed = false

  constructor(options: HintDeliveryOptions) {
    this.#options = options
    this.#regions = new RegionHints(options)
  }

  /** The totals since the node started, and the number of expired hints that cannot be handed over now. */
  get counters(): DeliveryTotals & { readonly overdue: number } {
    const overdue = sumOf([...this.#queues.values()], (queue) => queue.overdue)
    return { ...this.#totals, overdue }
  }

  /** The size of the target's hints that are on their way. */
  bytesInFlightTo(target: string): number {
    return this.#queues.get(target)?.window.bytesInFlight ?? 0
  }

  /** Sets the timer for the next poll. The node calls this once, and then each poll does. */
  schedulePoll(): void {
    const { hints, timers, random, pollMs } = this.#options
    if (this.#closed) return
    const poll = () => {
      const { targets } = hints
      for (const target of targets) this.#startPass(this.#queueOf(target))
      for (const [target, { pass }] of this.#queues) {
        if (pass === null && !targets.includes(target)) this.#queues.delete(target)
      }
      this.schedulePoll()
    }
    this.#timer = timers.set(poll, pollMs * (0.75 + random.fraction() / 2))
  }

  /** Starts on a target that has just connected, before anti-entropy sends the same rows. */
  cameUp(target: string): void {
    if (this.#timer === null || !this.#options.hints.targets.includes(target)) return
    const queue = this.#queueOf(target)
    queue.window.resumeAtMs = 0
    this.#startPass(queue)
  }

  close(): void {
    this.#closed = true
    this.#options.timers.clear(this.#timer)
    for (const queue of this.#queues.values()) queue.wake()
  }

  /** Starts a pass for every target, ignoring backoff. Resolves when all end, or after 10 s. */
  async flush(): Promise<void> {
    const { hints, deadlines } = this.#options
    const passes = hints.targets.map((target) => {
      const queue = this.#queueOf(target)
      queue.window.resumeAtMs = 0
      queue.nextExpiryCheckMs = 0
      if (queue.pass === null) queue.from = null
      this.#startPass(queue)
      return queue.pass
    })
    await withTimeLimit(deadlines, flushMsMax, Promise.all(passes))
  }

  #queueOf(target: string): TargetQueue {
    const create = () => new TargetQueue(target, this.#options.clock, () => this.#closed)
    return this.#queues.getOrInsertComputed(target, create)
  }

  /** Starts a pass if some hint may be deliverable: the target is back, the ring has changed, a bucket was dropped, or a hint has expired. */
  #startPass(queue: TargetQueue): void {
    const { target } = queue
    const { selfId, hints, canTake, ringEpoch, maxAgeMs, clock, log } = this.#options
    if (queue.pass !== null || queue.isHalted) return
    const hasExpired = () => {
      if (clock.monotonic() < queue.nextExpiryCheckMs) return false
      const oldestMs = hints.oldestMs(target)
      return oldestMs !== null && oldestMs >= maxAgeMs
    }
    // Hints for this node are leftover rows, which go to the replicas even if this disk is full.
    const isBack = target === selfId || canTake(target, 'delete')
    const isCurrent =
      queue.epoch === ringEpoch() && queue.dropVersion === this.#options.generations.dropVersion
    if (!isBack && isCurrent && !hasExpired()) return
    queue.pass = new HintPass(this.#options, queue, this.#regions, this.#totals)
      .run()
      .catch((error: unknown) => log.warn({ target, error }, 'hint delivery failed; will retry'))
      .finally(() => {
        queue.pass = null
      })
  }
}
