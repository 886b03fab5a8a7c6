import type { Clock } from '../../core/ports.ts'

/**
 * An overloaded node runs as many requests as it finishes in this time, which thus becomes their mean latency. Each of them needs a
 * connection. With 330 ms, accepting those connections took all the time of a slow machine, and no request succeeded for seconds.
 */
const latencyMs = 110
/** That time doubles in this period without departures, so that patient clients get their queue back. */
const latencyDoublesMs = 2500
/** From this wait on, the queue is *standing*: the node gets more requests than it finishes. */
const standingMs = 50
/** While the queue stands, the limit grows this many times slower. A longer queue would only make the clients leave again. */
const standingSlowdown = 16
/** The rates are measured over about this time. */
const fadingMs = 500
const overloadLastsMs = 8000
/** For this long after clients have left, the node does not wait for them to leave again. */
const waryMs = 300_000
/** Fewer unserved requests than this, in number or as a share of the finished ones, show no overload. */
const unservedMin = { count: 8, share: 0.02 }
/** Fewer requests in progress would make the batches so small that the node falls further behind. */
const requestsMin = 128

/**
 * Judges whether a node is overloaded, and how many requests it may then run. Patient clients may let its queue grow. Once clients
 * give up on a busy node, it is overloaded. See docs/internals/requests.md#overload. All times are monotonic.
 */
export class Overload {
  readonly #clock: Clock
  readonly #isBusy: () => boolean
  readonly #finished = new FadingCount()
  readonly #unserved = new FadingCount()
  /** The time of the latest sign of an overload, moved on by the time for which the queue has stood. It is null once that is over, so that other requests need not read the clock. */
  #signMs: number | null = null
  #lastTickMs = 0
  #departureMs = -Infinity

  /** `isBusy` says whether the node has so much work that it can be the reason why its clients leave. */
  constructor(clock: Clock, isBusy: () => boolean) {
    this.#clock = clock
    this.#isBusy = isBusy
  }

  /** Notes that a client has given up, or has met `limits.maxInFlightRequests`. Several show an overload if the node is busy. */
  noteUnserved(): void {
    const nowMs = this.#clock.monotonic()
    const countMin = Math.max(unservedMin.count, unservedMin.share * this.#finished.at(nowMs))
    if (this.#unserved.add(1, nowMs) < countMin || !this.#isBusy()) return
    this.#signMs = nowMs
    this.#departureMs = nowMs
  }

  /** Notes requests that have run to their end. */
  noteFinished(count: number, nowMs: number): void {
    this.#finished.add(count, nowMs)
  }

  /**
   * Notes how long the oldest request of the queue has waited in this tick, and how many connections have come. Clients that do not wait
   * for their answers open a connection for each further request. Those cost as much as requests, so the node must refuse early.
   */
  noteTick(waitedMs: number, accepted: number, nowMs: number): void {
    const isStanding = waitedMs >= standingMs
    if (isStanding && accepted > 0 && nowMs < this.#departureMs + waryMs) this.#signMs = nowMs
    else if (isStanding && this.#signMs !== null) {
      const sinceMs = Math.max(this.#lastTickMs, this.#signMs, nowMs - waitedMs)
      this.#signMs += (nowMs - sinceMs) * (1 - 1 / standingSlowdown)
    }
    this.#lastTickMs = nowMs
  }

  get isPresent(): boolean {
    return this.#calmMs < Infinity
  }

  /** Whether clients have given up within the last seconds. */
  get isAcute(): boolean {
    return this.#calmMs < overloadLastsMs / 4
  }

  /** How long a request may wait in the queue. It is infinite unless the node is overloaded. */
  get waitMsMax(): number {
    return latencyMs * 2 ** (this.#calmMs / latencyDoublesMs)
  }

  /** How many data requests may run, by Little's law. It is infinite unless the node is overloaded. */
  get requestsMax(): number {
    if (!this.isPresent) return Infinity
    const perMs = this.#finished.at(this.#clock.monotonic()) / fadingMs
    return Math.round(Math.max(requestsMin / latencyMs, perMs) * this.waitMsMax)
  }

  /** The time since the latest sign. It is infinite unless the node is overloaded. */
  get #calmMs(): number {
    if (this.#signMs === null) return Infinity
    const calmMs = this.#clock.monotonic() - this.#signMs
    if (calmMs < overloadLastsMs) return calmMs
    this.#signMs = null
    return Infinity
  }
}

/** Counts the events of about the last `fadingMs`. Each of them fades exponentially. */
class FadingCount {
  #count = 0
  #atMs = 0

  at(nowMs: number): number {
    return this.#count && this.#count * Math.exp((this.#atMs - nowMs) / fadingMs)
  }

  add(count: number, nowMs: number): number {
    this.#count = this.at(nowMs) + count
    this.#atMs = nowMs
    return this.#count
  }
}
