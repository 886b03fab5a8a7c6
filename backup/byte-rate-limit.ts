/** Limits the bytes per second of a job. Time in which the job was idle does not allow a later burst. */
export class ByteRateLimit {
  readonly #bytesPerSecondMax: number
  /** When the limit allows the next bytes. */
  #paidUntilMs = Number.NEGATIVE_INFINITY

  constructor(bytesPerSecondMax: number) {
    this.#bytesPerSecondMax = bytesPerSecondMax
  }

  /** Counts bytes against the limit, and returns how many milliseconds the caller must wait. `nowMs` is monotonic. */
  charge(bytes: number, nowMs: number): number {
    const costMs = (1000 * bytes) / this.#bytesPerSecondMax
    this.#paidUntilMs = Math.max(this.#paidUntilMs, nowMs) + costMs
    return this.#paidUntilMs - nowMs
  }
}
