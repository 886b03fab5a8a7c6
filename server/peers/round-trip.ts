/** Estimates the round trip to a peer as TCP does (RFC 6298). Both figures are 0 before the first sample. */
export class RoundTrip {
  smoothedMs = 0
  #variationMs = 0

  /** A response that takes longer than this is unusually late. */
  get boundMs(): number {
    return this.smoothedMs + 4 * this.#variationMs
  }

  observe(sampleMs: number): void {
    const isFirst = this.smoothedMs === 0
    const errorMs = sampleMs - this.smoothedMs
    this.#variationMs = isFirst
      ? sampleMs / 2
      : this.#variationMs + (Math.abs(errorMs) - this.#variationMs) / 4
    this.smoothedMs += isFirst ? errorMs : errorMs / 8
  }
}
