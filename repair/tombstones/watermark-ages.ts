import type { Clock } from '../../core/ports.ts'

/** Tracks, as an upper bound, how long the watermark of each partition has been held up. */
export class WatermarkAges {
  readonly #clock: Clock
  readonly #startedMs: number
  readonly #sinceMs = new Map<number, number>()

  constructor(clock: Clock) {
    this.#clock = clock
    this.#startedMs = clock.monotonic()
  }

  get nowMs(): number {
    return this.#clock.monotonic()
  }

  /** Call when the watermark rises or is seen to be current. */
  reset(partition: number): void {
    this.#sinceMs.set(partition, this.#clock.monotonic())
  }

  lagSeconds(partition: number): number {
    const sinceMs = this.#sinceMs.get(partition) ?? this.#startedMs
    return (this.#clock.monotonic() - sinceMs) / 1000
  }
}
