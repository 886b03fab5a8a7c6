import type { Clock, Timers } from '../../core/ports.ts'
import { pause } from '../../core/waiting.ts'

/** Work on this many bytes takes a few milliseconds, and a request starts only a few dozen keys in one tick. */
const smallBytesMax = 16 * 1024
/** The pause after a turn, as a share of its duration. A small request needs several ticks, and a read from the disk. */
const pauseShare = 0.25
const pauseMsMax = 100

/**
 * Lets a node work on one large document at a time, with a pause for other requests after each. A state blocks the event
 * loop twenty times longer than a plain value of its size, and the reads of a listing, a batch or a watch complete together.
 */
export class DocumentTurns {
  readonly #clock: Clock
  readonly #timers: Timers
  /** Resolves after the pause of the last turn in the queue. */
  #free: Promise<void> = Promise.resolve()

  constructor(clock: Clock, timers: Timers) {
    this.#clock = clock
    this.#timers = timers
  }

  /** Resolves when the turns that are queued now have ended. */
  get free(): Promise<void> {
    return this.#free
  }

  /** Runs `work` on states or patches of `bytes`: at once if they are small, and otherwise in its turn. `work` must not wait for another turn. */
  run<T>(bytes: number, work: () => T | Promise<T>): T | Promise<T> {
    if (bytes <= smallBytesMax) return work()
    const started = this.#free.then(() => this.#clock.monotonic())
    const result = started.then(work)
    const rest = async () => {
      const tookMs = this.#clock.monotonic() - (await started)
      await pause(this.#timers, Math.min(tookMs * pauseShare, pauseMsMax))
    }
    this.#free = result.then(rest, rest)
    return result
  }
}
