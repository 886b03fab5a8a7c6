import { linkRequestsInFlightMax } from '../../core/limits.ts'
import type { Clock, Connection, TimerHandle, Timers } from '../../core/ports.ts'
import type { Trace } from '../../core/trace.ts'
import { type DecodedFrame, type EncodedFrame, encodeFrame } from './codec/frame-codec.ts'
import { isRequest, type Request, type ReserveRequest, type Response } from './codec/frames.ts'
import { type Cause, requestTable } from './codec/request-table.ts'
import { FrameSender, type PeerRoute } from './frame-sender.ts'
import { reservationFor } from './link-memory.ts'
import type { RequestCounts } from './traffic.ts'

/** A response, or why none came. After `lost` and `timeout` the request may have been executed. */
export type Outcome =
  | Response
  | { kind: 'noResponse'; reason: 'unreachable' | 'lost' | 'timeout' | 'overloaded' }

export type OnOutcome = (outcome: Outcome) => void

export interface SendOptions {
  /** Default: the usual cause of this kind of request. */
  readonly cause?: Cause
  /** How long the request may wait to share a message with later ones. */
  readonly lingerMs?: number
  /** A client waits for the response to this write. */
  readonly isAwaited?: boolean
  readonly cancellation?: Cancellation | undefined
  /** The client's request. If it is sampled, `Peers` starts a span and sets `traceparent`. */
  readonly trace?: Trace | undefined
  readonly traceparent?: string
}

/** Lets a sender give up requests before their deadline, so that their bytes are freed. They end as timeouts. */
export class Cancellation {
  isCancelled = false
  readonly listeners: (() => void)[] = []

  cancel(): void {
    this.isCancelled = true
    for (const listener of this.listeners.splice(0)) listener()
  }
}

interface LinkRequestsOptions {
  readonly clock: Clock
  readonly timers: Timers
  readonly epoch: () => string
}

interface PendingRequest {
  deadlineMs: number
  readonly sentMs: number
  readonly counts: RequestCounts | undefined
  readonly callback: OnOutcome
  /** The frame of a large request, until the peer has reserved memory for it. */
  unsent: EncodedFrame | null
}

/** The granularity of request deadlines. */
const sweepMsMin = 25
const lost: Outcome = { kind: 'noResponse', reason: 'lost' }
const timedOut: Outcome = { kind: 'noResponse', reason: 'timeout' }
const overloaded: Outcome = { kind: 'noResponse', reason: 'overloaded' }

/**
 * Multiplexes requests by id over one authenticated connection. Every request gets exactly one outcome, by its deadline
 * at the latest.
 */
export class LinkRequests {
  readonly sender: FrameSender
  readonly #options: LinkRequestsOptions
  readonly #pending = new Map<number, PendingRequest>()
  #nextId = 1
  #sweepTimer: TimerHandle | null = null
  #sweepAtMs = Infinity

  constructor(connection: Connection, route: PeerRoute | null, options: LinkRequestsOptions) {
    this.#options = options
    this.sender = new FrameSender(connection, options.timers, (id) => this.#pending.has(id))
    this.sender.route = route
  }

  get inFlight(): number {
    return this.#pending.size
  }

  request(body: Request, timeoutMs: number, callback: OnOutcome, options?: SendOptions): void {
    if (this.#pending.size >= linkRequestsInFlightMax || this.sender.isOverfull) {
      return callback(overloaded)
    }
    if (options?.cancellation?.isCancelled) return callback(timedOut)
    const id = this.#nextId++
    const sentMs = this.#options.clock.monotonic()
    const deadlineMs = sentMs + timeoutMs
    const frame = encodeFrame({
      id,
      epoch: this.#options.epoch(),
      body,
      traceparent: options?.traceparent
    })
    const counts = this.sender.route?.traffic.countRequest(
      options?.cause ?? requestTable[body.kind].cause,
      frame.bytes
    )
    const reservation = reservationFor(body, timeoutMs)
    const unsent = reservation === null ? null : frame
    this.#pending.set(id, { deadlineMs, sentMs, counts, callback, unsent })
    this.#sweepBy(deadlineMs)
    options?.cancellation?.listeners.push(() => this.#expire(id))
    if (reservation === null) this.sender.send(frame, options?.lingerMs)
    else this.#reserveFor(id, reservation, timeoutMs, options?.cause)
  }

  /** Completes the requests that the frames answer. */
  receive(frames: readonly DecodedFrame[]): void {
    for (const { id, body, bytes } of frames) {
      const counts = this.#pending.get(id)?.counts
      if (counts !== undefined) counts.responseBytes += bytes
      this.#complete(id, body === null || isRequest(body) ? lost : body)
    }
  }

  /** Ends all requests, because the connection is gone. */
  close(): void {
    this.#clearSweepTimer()
    for (const id of [...this.#pending.keys()]) this.#complete(id, lost)
  }

  /** Sends a large request once the peer has room for it. */
  #reserveFor(id: number, reservation: ReserveRequest, timeoutMs: number, cause: Cause = 'write') {
    const onOutcome = (outcome: Outcome) => {
      const pending = this.#pending.get(id)
      if (!pending?.unsent) return
      if (outcome.kind === 'noResponse') return this.#complete(id, outcome)
      if (outcome.kind !== 'acknowledged') return this.#complete(id, overloaded)
      this.sender.send(pending.unsent)
      pending.unsent = null
    }
    this.request(reservation, timeoutMs, onOutcome, { cause })
  }

  /** Lets the next sweep end a request. */
  #expire(id: number): void {
    const pending = this.#pending.get(id)
    if (pending === undefined) return
    pending.deadlineMs = 0
    this.#sweepBy(0)
  }

  /** Ignores late responses. */
  #complete(id: number, outcome: Outcome): void {
    const pending = this.#pending.get(id)
    if (pending === undefined) return
    this.#pending.delete(id)
    if (outcome.kind === 'pong') {
      const elapsedMs = this.#options.clock.monotonic() - pending.sentMs
      this.sender.route?.traffic.roundTrip.observe(elapsedMs)
    }
    pending.callback(outcome)
  }

  /** One timer serves all deadlines, since few requests reach theirs. */
  #sweepBy(deadlineMs: number): void {
    const { clock, timers } = this.#options
    const nowMs = clock.monotonic()
    const sweepAtMs = Math.max(deadlineMs, nowMs + sweepMsMin)
    if (sweepAtMs >= this.#sweepAtMs) return
    this.#clearSweepTimer()
    this.#sweepAtMs = sweepAtMs
    this.#sweepTimer = timers.set(() => this.#sweep(), sweepAtMs - nowMs)
  }

  #sweep(): void {
    this.#clearSweepTimer()
    const nowMs = this.#options.clock.monotonic()
    let firstMs = Infinity
    for (const [id, { deadlineMs }] of [...this.#pending]) {
      if (deadlineMs > nowMs) firstMs = Math.min(firstMs, deadlineMs)
      else this.#complete(id, timedOut)
    }
    this.sender.dropUnawaited()
    this.#sweepBy(firstMs)
  }

  #clearSweepTimer(): void {
    this.#options.timers.clear(this.#sweepTimer)
    this.#sweepTimer = null
    this.#sweepAtMs = Infinity
  }
}
