import { createHistogram } from 'node:perf_hooks'

const microsecondsMax = 60_000_000

/** Node's HDR histogram in milliseconds. Percentiles are accurate to 1 %, up to one minute. */
export class LatencyHistogram {
  readonly #micros = createHistogram({ highest: microsecondsMax, figures: 2 })

  get count(): number {
    return this.#micros.count
  }

  observe(durationMs: number): void {
    this.#micros.record(Math.min(microsecondsMax, Math.max(1, Math.round(durationMs * 1000))))
  }

  /** Returns 0 if the histogram is empty. */
  percentileMs(fraction: number): number {
    return this.#micros.percentile(fraction * 100) / 1000
  }

  add(other: LatencyHistogram): void {
    this.#micros.add(other.#micros)
  }

  reset(): void {
    this.#micros.reset()
  }
}
