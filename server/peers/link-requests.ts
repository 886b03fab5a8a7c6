import { linkRequestsInFlightMax } from '../../core/limits.ts'
import type { Clock, Connection, TimerHandle, Timers } from '../../core/ports.ts'
import type { Trace } from '../../core/trace.ts'
import { type DecodedFrame, type EncodedFrame, encodeFrame } from './codec/frame-codec.ts'
import { isRequest, type Request, type ReserveRequest, type Response } from './codec/frames.ts'
import { type Cause, requestTable } from './codec/request-table.ts'
import { FrameSender, type PeerRoute } from './frame-sender.ts'
import { mayShareFrame } from './key-batches.ts'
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
  readonly counts: RequestCounts | null
  callback: OnOutcome
  /** The frame of a large request, until the peer has reserved memory for it. */
  unsent: EncodedFrame | null
}

/** The granularity of request deadlines. */
const sweepMsMin = 25
/** Ids start again after this one. No request lasts for that many others. */
const idMax = 2 ** 32 - 1
const ignore: OnOutcome = () => {}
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
  #lastId = 0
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
    // An expired request still leaves if it shares its frame with one that is awaited, so the unsent ones count too.
    const count = Math.max(this.#pending.size, this.sender.waitingEntries)
    if (count >= linkRequestsInFlightMax || this.sender.isOverfull) return callback(overloaded)
    if (options?.cancellation?.isCancelled) return callback(timedOut)
    const id = this.#lastId === idMax ? 1 : this.#lastId + 1
    this.#lastId = id
    const sentMs = this.#options.clock.monotonic()
    const deadlineMs = sentMs + timeoutMs
    const entry = { id, epoch: this.#options.epoch(), body, traceparent: options?.traceparent }
    const frame = mayShareFrame(entry) ? null : encodeFrame(entry)
    const cause = options?.cause ?? requestTable[body.kind].cause
    const counts = this.sender.route?.traffic.countRequest(cause, frame?.bytes ?? 0) ?? null
    const reservation = frame === null ? null : reservationFor(body, timeoutMs)
    const unsent = reservation === null ? null : frame
    this.#pending.set(id, { deadlineMs, sentMs, counts, callback, unsent })
    this.#sweepBy(deadlineMs)
    options?.cancellation?.listeners.push(() => this.#expire(id))
    if (frame === null) this.sender.sendInBatch(entry, counts, options?.lingerMs)
    else if (reservation === null) this.sender.send(frame, options?.lingerMs)
    else this.#reserveFor(id, reservation, timeoutMs, options?.cause)
  }

  /** Completes the requests that the frames answer. */
  receive(frames: readonly DecodedFrame[]): void {
    for (const { entries, bytes } of frames) {
      const bytesPerEntry = Math.round(bytes / entries.length)
      for (const { id, body } of entries) {
        const counts = this.#pending.get(id)?.counts
        if (counts) counts.responseBytes += bytesPerEntry
        this.#complete(id, body === null || isRequest(body) ? lost : body)
      }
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
    const { callback } = pending
    // A map keeps its deleted entries reachable until the next full collection, and the callback holds the whole request.
    pending.callback = ignore
    callback(outcome)
  }

  /** One timer serves all deadlines, since few requests reach theirs. */
  #sweepBy(deadlineMs: number): void {
    if (deadlineMs >= this.#sweepAtMs) return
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
