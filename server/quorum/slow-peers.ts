import type { Clock } from '../../core/ports.ts'
import { RoundTrip } from '../peers/round-trip.ts'

/** How long a slow peer is asked last. This is longer than the failure detector needs to mark a silent peer as down. */
const avoidMs = 5000

/**
 * Remembers the peers that recently kept a request waiting. Later requests ask them last, so that a peer which is
 * silent but still counts as up delays only the requests that it already has.
 */
export class SlowPeers {
  /** How long forwarded writes usually take. */
  readonly forwarding = new RoundTrip()
  /** How long forwarded reads usually take. */
  readonly reading = new RoundTrip()
  readonly #clock: Clock
  readonly #untilMs = new Map<string, number>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  add(id: string): void {
    this.#untilMs.set(id, this.#clock.monotonic() + avoidMs)
  }

  has(id: string): boolean {
    const untilMs = this.#untilMs.get(id)
    return untilMs !== undefined && untilMs > this.#clock.monotonic()
  }
}
