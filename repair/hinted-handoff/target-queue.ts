import type { Clock } from '../../core/ports.ts'
import { SendWindow } from './send-window.ts'

/** The state of the delivery to one target, which lasts from one pass over its hints to the next. */
export class TargetQueue {
  readonly target: string
  readonly window = new SendWindow()
  /** The running pass. It never rejects. */
  pass: Promise<void> | null = null
  /** The row key at which the next pass resumes, so that an undeliverable hint does not block the rest. */
  from: Buffer | null = null
  /** The ring epoch of the last full pass that left no hint stranded. Null before the first. */
  epoch: string | null = null
  /** `Generations.dropVersion` at the start of the last full pass. */
  dropVersion = 0
  nextExpiryCheckMs = 0
  /** The number of expired hints that the last full pass could not hand over. */
  overdue = 0
  /** The number of deletions that wait for their hint to be read again. */
  deleting = 0
  readonly #clock: Clock
  /** Whether hint delivery has stopped. */
  readonly isClosed: () => boolean
  #resume = () => {}

  constructor(target: string, clock: Clock, isClosed: () => boolean) {
    this.target = target
    this.#clock = clock
    this.isClosed = isClosed
  }

  /** Whether no further hint may be sent now. */
  get isHalted(): boolean {
    return this.isClosed() || this.window.isBackingOff(this.#clock.monotonic())
  }

  /** Makes a waiting pass check its condition again. */
  wake(): void {
    this.#resume()
  }

  /** Resolves when the window has room for another hint, or delivery has stopped. */
  untilRoom(): Promise<void> {
    return this.#until(() => this.window.hasRoom)
  }

  /** Resolves when no hint is in flight or being deleted, or delivery has stopped. */
  drain(): Promise<void> {
    return this.#until(() => this.window.inFlight === 0 && this.deleting === 0)
  }

  async #until(condition: () => boolean): Promise<void> {
    while (!this.isClosed() && !condition()) {
      await new Promise<void>((resolve) => {
        this.#resume = resolve
      })
    }
  }
}
