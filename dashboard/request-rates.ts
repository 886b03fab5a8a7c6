import { LatencyHistogram } from '../core/latency-histogram.ts'

/** The rates and latency of data requests between two calls of `take`. */
export class RequestRates {
  readonly #latency = new LatencyHistogram()
  readonly #counts = new Map<string, number>()
  #takenMs = 0

  readonly observe = (operation: string, durationMs: number): void => {
    this.#counts.set(operation, (this.#counts.get(operation) ?? 0) + 1)
    this.#latency.observe(durationMs)
  }

  take(nowMs: number) {
    const seconds = Math.max(0.001, (nowMs - this.#takenMs) / 1000)
    const perSecond: Record<string, number> = {}
    for (const [operation, count] of this.#counts) {
      perSecond[operation] = Number((count / seconds).toFixed(1))
      this.#counts.set(operation, 0)
    }
    const latency = this.#latency
    const percentileMs = (fraction: number) =>
      latency.count ? latency.percentileMs(fraction) : null
    const rates = { perSecond, p50Ms: percentileMs(0.5), p99Ms: percentileMs(0.99) }
    latency.reset()
    this.#takenMs = nowMs
    return rates
  }
}
