import { LatencyHistogram } from '../../core/latency-histogram.ts'
import { sumOf } from '../../core/lists.ts'
import type { Clock } from '../../core/ports.ts'

const slotMs = 250
const slots = 4
const samplesMin = 10

/** The rate and latency of client requests over the last second. */
export class ForegroundLatency {
  readonly #clock: Clock
  readonly #onActivity: () => void
  readonly #merged = new LatencyHistogram()
  readonly #slots = Array.from({ length: slots }, () => ({
    index: -1,
    requests: 0,
    latency: new LatencyHistogram()
  }))

  /** Calls `onActivity` for the first request of each quarter second. */
  constructor(clock: Clock, onActivity = () => {}) {
    this.#clock = clock
    this.#onActivity = onActivity
  }

  /** Records a request that this node coordinated. */
  observe(durationMs: number): void {
    this.#count()?.observe(durationMs)
  }

  /** Records a request that this node served as a replica. Its coordinator measures the latency. */
  served(): void {
    this.#count()
  }

  get requestsPerSecond(): number {
    return sumOf(this.#recent, ({ requests }) => requests)
  }

  /** Whether this node has coordinated more than a few requests. Those that it has served as a replica may be a restore's. */
  get hasOwnClients(): boolean {
    return sumOf(this.#recent, ({ latency }) => latency.count) >= samplesMin
  }

  /** Returns null if there were too few requests. */
  percentileMs(fraction: number): number | null {
    const merged = this.#merged
    merged.reset()
    for (const { latency } of this.#recent) merged.add(latency)
    return merged.count < samplesMin ? null : merged.percentileMs(fraction)
  }

  #count(): LatencyHistogram | undefined {
    const index = Math.floor(this.#clock.monotonic() / slotMs)
    const slot = this.#slots[index % slots]
    if (slot === undefined) return
    if (slot.index !== index) {
      slot.index = index
      slot.requests = 0
      slot.latency.reset()
      this.#onActivity()
    }
    slot.requests++
    return slot.latency
  }

  get #recent() {
    const oldest = Math.floor(this.#clock.monotonic() / slotMs) - slots
    return this.#slots.filter(({ index }) => index > oldest)
  }
}
