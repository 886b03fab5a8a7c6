import { AnnealError, notReady } from '../../core/errors.ts'
import type { Timers } from '../../core/ports.ts'
import { createSleeper, type Sleeper } from '../../core/waiting.ts'

/** What a watch needs to know about its client. Each protocol implements it. */
export interface WatchClient {
  /** Throws if the client may no longer read the bucket. A watch calls it before it sends data, and once a second. */
  checkAccess(): void
  /** Calls the listener when the client has disconnected, at once if it already has. */
  onGone(listener: () => void): void
}

/** Lets the loop of a watch sleep until it has work, or until the watch has ended. */
export class Alarm {
  readonly #sleeper: Sleeper
  #isRaised = false
  #isSleeping = false
  #ending: AnnealError | null = null

  constructor(timers: Timers, client: WatchClient) {
    this.#sleeper = createSleeper(timers)
    client.onGone(() => this.end(notReady('the client has disconnected')))
  }

  /** Whether the loop sleeps, and has been given no work since. */
  get isAsleep(): boolean {
    return this.#isSleeping && !this.#isRaised
  }

  /** Ends the current sleep, or the next one. */
  raise(): void {
    this.#isRaised = true
    this.#sleeper.wake()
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
      this.#isSleeping = true
      await this.#sleeper.sleep(limitMs)
      this.#isSleeping = false
    }
    this.#isRaised = false
    this.check()
  }
}

/** Whether a watch may try again after this error. */
export function isTemporary(thrown: unknown): thrown is AnnealError {
  return thrown instanceof AnnealError && (thrown.status === 503 || thrown.status === 504)
}
