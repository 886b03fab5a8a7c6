import { AnnealError } from '../../core/errors.ts'
import type { Timers } from '../../core/ports.ts'

/** What a watch needs to know about its client. Each protocol implements it. */
export interface WatchClient {
  /** Throws if the client may no longer read the bucket. A watch calls it before it sends data, and once a second. */
  checkAccess(): void
  /** Calls the listener when the client has disconnected, at once if it already has. */
  onGone(listener: () => void): void
}

/** Lets the loop of a watch sleep until it has work, or until the watch has ended. */
export class Alarm {
  readonly #timers: Timers
  #isRaised = false
  #wake: (() => void) | null = null
  #ending: AnnealError | null = null

  constructor(timers: Timers, client: WatchClient) {
    this.#timers = timers
    client.onGone(() => this.end(new AnnealError('not_ready', 'the client has disconnected')))
  }

  /** Whether the loop sleeps, and has been given no work since. */
  get isAsleep(): boolean {
    return this.#wake !== null && !this.#isRaised
  }

  /** Ends the current sleep, or the next one. */
  raise(): void {
    this.#isRaised = true
    this.#wake?.()
  }

  /** Makes every further call of `sleep` and `check` throw. The first reason stays. */
  end(reason: unknown): void {
    this.#ending ??= AnnealError.from(reason)
    this.raise()
  }

  /** Errors: the reason of `end`. */
  check(): void {
    if (this.#ending !== null) throw this.#ending
  }

  /** Resolves once the alarm is raised, and after `limitMs` at the latest. Errors: as `check`. */
  async sleep(limitMs: number): Promise<void> {
    this.check()
    if (!this.#isRaised) {
      const { promise, resolve } = Promise.withResolvers<void>()
      const timer = this.#timers.set(resolve, limitMs)
      this.#wake = resolve
      await promise
      this.#wake = null
      this.#timers.clear(timer)
    }
    this.#isRaised = false
    this.check()
  }
}

/** Whether a watch may try again after this error. */
export function isTemporary(thrown: unknown): thrown is AnnealError {
  return thrown instanceof AnnealError && (thrown.status === 503 || thrown.status === 504)
}
