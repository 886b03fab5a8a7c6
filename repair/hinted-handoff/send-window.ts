import { mebi } from '../../core/limits.ts'
import type { RandomSource } from '../../core/ports.ts'
import { backoffMs } from '../../core/waiting.ts'

/** `refused` concerns one hint. `backpressure`: the receiver is overloaded, full or unreachable. */
export type DeliveryVerdict = 'acknowledged' | 'refused' | 'backpressure'

/** A receiver's answer to one hint. */
export interface DeliveryOutcome {
  readonly verdict: DeliveryVerdict
  /** A metric label. */
  readonly reason: string
}

const sizeAtStart = 8
const sizeMax = 512
/** The window shrinks while hints wait this much longer than the quickest one did. */
const queueMsMax = 100
const bytesInFlightMax = 4 * mebi
const refusalsInRowMax = 64
const backoffLimits = { minMs: 250, maxMs: 30_000 }

/**
 * Limits the hints in flight to one target, because all its peers deliver at once when it returns. The window doubles in each
 * round trip, until hints queue up on the link or at the target. It then shrinks, as in TCP Vegas (Brakmo and Peterson 1995), so
 * the queue stays short however many nodes deliver. Backpressure halves it.
 */
export class SendWindow {
  inFlight = 0
  bytesInFlight = 0
  /** The monotonic time at which the backoff ends. */
  resumeAtMs = 0
  #size = sizeAtStart
  /** The shortest time in which a hint was acknowledged since the last backoff. */
  #roundTripMs = Infinity
  /** Hints sent since the window was last empty. */
  #burst = 0
  #backoffs = 0
  #refusalsInRow = 0

  get size(): number {
    return Math.floor(this.#size)
  }

  /** Whether another hint may be sent. An empty window has room for one hint, however large. */
  get hasRoom(): boolean {
    return this.inFlight < this.size && this.bytesInFlight < bytesInFlightMax
  }

  /** Whether only one hint was sent since the window was last empty. */
  get wasAlone(): boolean {
    return this.#burst === 1
  }

  isBackingOff(nowMs: number): boolean {
    return nowMs < this.resumeAtMs
  }

  onSend(bytes: number): void {
    this.#burst = this.inFlight === 0 ? 1 : this.#burst + 1
    this.inFlight++
    this.bytesInFlight += bytes
  }

  onResponse(
    verdict: DeliveryVerdict,
    { bytes, sentMs }: { readonly bytes: number; readonly sentMs: number },
    nowMs: number,
    random: RandomSource
  ): void {
    this.inFlight--
    this.bytesInFlight -= bytes
    if (verdict === 'acknowledged') {
      this.#backoffs = 0
      this.#refusalsInRow = 0
      this.#roundTripMs = Math.min(this.#roundTripMs, nowMs - sentMs)
      const isQueued = nowMs - sentMs > this.#roundTripMs + queueMsMax
      if (!isQueued) this.#size = Math.min(sizeMax, this.#size + 1)
      else if (this.#size > sizeAtStart) this.#size -= 1 / 2
      return
    }
    if (verdict === 'refused' && ++this.#refusalsInRow < refusalsInRowMax) return
    // Hints that were in flight together count as one failure.
    if (this.isBackingOff(nowMs)) return
    this.#size = Math.max(1, this.#size / 2)
    this.backOff(nowMs, random)
  }

  backOff(nowMs: number, random: RandomSource): void {
    this.#refusalsInRow = 0
    this.#roundTripMs = Infinity
    this.resumeAtMs = nowMs + backoffMs(++this.#backoffs, backoffLimits, random)
  }
}
