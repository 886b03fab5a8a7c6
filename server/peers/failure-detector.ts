/**
 * Decides whether one connected peer is up: it is, until it has been silent for `silenceMs`. The
 * decision is local, as in Dynamo. Times are monotonic.
 */
export class FailureDetector {
  readonly #silenceMs: number
  #heardMs = -Infinity
  /** When the peer last came up. */
  upSinceMs = 0

  constructor(silenceMs: number) {
    this.#silenceMs = silenceMs
  }

  isUp(nowMs: number): boolean {
    return nowMs < this.#heardMs + this.#silenceMs
  }

  hasHeardAfter(sinceMs: number): boolean {
    return this.#heardMs > sinceMs
  }

  connected(nowMs: number): void {
    this.upSinceMs = nowMs
    this.#heardMs = nowMs
  }

  heard(nowMs: number): void {
    if (!this.isUp(nowMs)) this.upSinceMs = nowMs
    this.#heardMs = nowMs
  }

  /** Discounts a pause of this process, during which it could not hear the peer. */
  discountPause(pausedMs: number, nowMs: number): void {
    if (this.isUp(nowMs - pausedMs)) this.#heardMs = Math.min(nowMs, this.#heardMs + pausedMs)
  }
}
