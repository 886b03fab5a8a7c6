import { sumOf } from './lists.ts'
import type { Clock } from './ports.ts'

interface Sample {
  readonly atMs: number
  readonly total: number
}

const sampleMsMin = 200
const historyMsMax = 600_000
/** The recent part of the history is its last tenth, but at least this long. */
const recentMsMin = 10_000
/** The rate has changed if the recent part differs from the whole history by more than this factor. */
const changeFactor = 2
/** The work has stalled if the total has not risen for this long, and not for a tenth of the history. */
const stalledMsMin = 5000
/** Every period covers at least this many rises, because a slow total rises in rare, large steps. */
const risesMin = 3
/** A rate is good for an estimate once it is an average of this much time. */
const measuredMsMin = 2000
/** A rise is lasting if it began this long ago, and has not paused for longer than this. */
const lasting = { ms: 8000, pauseMsMax: 3000 }

/**
 * Measures how fast a total rises. It keeps the history since the rate last changed, and averages the latter half of it.
 * So the rate follows a large change within seconds, and becomes steadier the longer it holds.
 */
export class RecentRate {
  readonly #clock: Pick<Clock, 'monotonic'>
  /** The rises, the oldest first. The last one is `#last`. */
  #samples: Sample[] = []
  #last: Sample = { atMs: -Infinity, total: 0 }

  constructor(clock: Pick<Clock, 'monotonic'>) {
    this.#clock = clock
  }

  /** Call it regularly, or whenever the total has risen. */
  observe(total: number): void {
    if (total <= this.#last.total || this.#quietMs < sampleMsMin) return
    // A wait says nothing about the rate that follows. Neither does the first rise, which is often a burst.
    if (this.#samples.length > risesMin && this.#isStalled) this.#samples = []
    this.#last = { atMs: this.#clock.monotonic(), total }
    this.#samples.push(this.#last)
    this.#samples = this.#within(historyMsMax)
    const recent = this.#within(Math.max(recentMsMin, spanOf(this.#samples) / 10))
    const ratio = rateOf(recent) / rateOf(this.#samples)
    if (Math.max(ratio, 1 / ratio) > changeFactor) this.#samples = recent
  }

  /** The rate; 0 before the second rise, and while the work stalls. */
  get perSecond(): number {
    return this.#isStalled ? 0 : rateOf(this.#within(spanOf(this.#samples) / 2))
  }

  /** Whether `perSecond` rests on so few seconds that it may be wrong by orders of magnitude. Work usually begins with a trickle. */
  get isStarting(): boolean {
    const latterHalf = this.#within(spanOf(this.#samples) / 2)
    return this.#samples.length <= risesMin + 1 || spanOf(latterHalf) < measuredMsMin
  }

  /** For how long the total has been rising at about this rate. */
  get measuredSeconds(): number {
    return spanOf(this.#samples) / 1000
  }

  /** Like `perSecond`, but 0 for a short burst, and soon after the total has stopped rising. */
  get lastingPerSecond(): number {
    const isLasting = spanOf(this.#samples) >= lasting.ms && this.#quietMs <= lasting.pauseMsMax
    return isLasting ? this.perSecond : 0
  }

  get #quietMs(): number {
    return this.#clock.monotonic() - this.#last.atMs
  }

  get #isStalled(): boolean {
    return this.#quietMs > Math.max(stalledMsMin, spanOf(this.#within(spanOf(this.#samples) / 10)))
  }

  /** Returns the samples of the last `ms` before the latest rise. */
  #within(ms: number): Sample[] {
    const count = this.#samples.filter(({ atMs }) => atMs >= this.#last.atMs - ms).length
    return this.#samples.slice(-Math.max(count, risesMin + 1))
  }
}

function gainOf(samples: readonly Sample[], field: keyof Sample): number {
  return (samples.at(-1)?.[field] ?? 0) - (samples[0]?.[field] ?? 0)
}

function spanOf(samples: readonly Sample[]): number {
  return gainOf(samples, 'atMs')
}

function rateOf(samples: readonly Sample[]): number {
  return (1000 * gainOf(samples, 'total')) / (spanOf(samples) || 1)
}

/**
 * Estimates the seconds until several tasks that run at the same time are done. That is the time of the largest, or
 * longer if some wait for their turn. Returns null if work is left and none of it advances.
 */
export function secondsLeft(tasks: readonly Record<'left' | 'perSecond', number>[]): number | null {
  const open = tasks.filter(({ left }) => left > 0).sort((a, b) => b.left - a.left)
  const [largest] = open
  if (largest === undefined) return 0
  const perSecond = sumOf(open, (task) => task.perSecond)
  if (!(perSecond > 0)) return null
  // A task that is slower than the others is probably waiting for its turn.
  const ownPerSecond = Math.max(largest.perSecond, perSecond / open.length)
  return Math.max(sumOf(open, ({ left }) => left) / perSecond, largest.left / ownPerSecond)
}
