import { DecodeError } from '../../core/errors.ts'
import { linkRequestsInFlightMax } from '../../core/limits.ts'
import type * as ports from '../../core/ports.ts'
import type { Trace } from '../../core/trace.ts'
import { type DecodedFrame, type EncodedFrame, encodeFrame } from './codec/frame-codec.ts'
import { isRequest, type Request, type ReserveRequest, type Response } from './codec/frames.ts'
import type { Greeting } from './codec/handshake-codec.ts'
import { LinkDecoder } from './codec/link-codec.ts'
import { type Cause, requestTable } from './codec/request-table.ts'
import { FrameSender, type PeerRoute } from './frame-sender.ts'
import {
  type AgreedPeer,
  DialerHandshake,
  type HandshakeOptions,
  handshakeTimeoutMs,
  type RefusalCode
} from './handshake.ts'
import { reservationFor } from './link-memory.ts'
import type { RequestCounts } from './traffic.ts'

/** A response, or why none came. After `lost` and `timeout` the request may have been executed. */
export type Outcome =
  | Response
  | { kind: 'noResponse'; reason: 'unreachable' | 'lost' | 'timeout' | 'overloaded' }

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

export interface PeerLinkOptions {
  readonly address: string
  readonly channel: ports.Channel
  readonly transport: ports.Transport
  readonly clock: ports.Clock
  readonly timers: ports.Timers
  readonly random: ports.RandomSource
  readonly handshake: HandshakeOptions
  readonly epoch: () => string
  readonly routeTo: (peer: AgreedPeer) => PeerRoute | null
  readonly events: {
    onReady(peer: Greeting, peerClockMs: number): void
    onHeard(): void
    onDown(reason: string): void
    onRefused(code: RefusalCode, detail: string): void
  }
}

interface Pending {
  deadlineMs: number
  readonly sentMs: number
  readonly counts: RequestCounts | undefined
  readonly callback: (outcome: Outcome) => void
  /** The frame of a large request, until the peer has reserved memory for it. */
  unsent: EncodedFrame | null
}

type LinkState =
  | { kind: 'new' | 'closed' }
  | { kind: 'backoff'; timer: ports.TimerHandle }
  | { kind: 'handshaking' | 'refused'; connection: ports.Connection; timer: ports.TimerHandle }
  | ({ kind: 'ready'; connection: ports.Connection; sender: FrameSender } & AgreedPeer)

const backoffMsMin = 100
export const backoffMsMax = 2000
/** The granularity of request deadlines. */
const sweepMsMin = 25
const lost: Outcome = { kind: 'noResponse', reason: 'lost' }
const timedOut: Outcome = { kind: 'noResponse', reason: 'timeout' }
const overloaded: Outcome = { kind: 'noResponse', reason: 'overloaded' }

/**
 * An outgoing connection to a peer: dials with backoff, shakes hands, and multiplexes requests by
 * id. Every request gets exactly one outcome, by its deadline at the latest.
 */
export class PeerLink {
  readonly address: string
  /** Why the last handshake failed, if one of the two nodes is misconfigured. */
  refusal: string | null = null
  readonly #options: PeerLinkOptions
  readonly #pending = new Map<number, Pending>()
  #state: LinkState = { kind: 'new' }
  #nextId = 1
  #backoffMs = backoffMsMin
  #sweepTimer: ports.TimerHandle | null = null
  #sweepAtMs = Number.POSITIVE_INFINITY

  constructor(options: PeerLinkOptions) {
    this.#options = options
    this.address = options.address
  }

  get isReady(): boolean {
    return this.#state.kind === 'ready'
  }

  get peer(): Greeting | null {
    return this.#state.kind === 'ready' ? this.#state.peer : null
  }

  get inFlight(): number {
    return this.#pending.size
  }

  get hasOpenBatch(): boolean {
    return this.#state.kind === 'ready' && this.#state.sender.hasOpenBatch
  }

  start(): void {
    if (this.#state.kind === 'new') this.#dial()
  }

  skipBackoff(): void {
    if (this.#state.kind === 'backoff') this.#dial()
  }

  /** Closes the connection and dials again after the backoff. */
  reconnect(reason: string): void {
    const state = this.#state
    if (!('connection' in state)) return
    const { timers, random, events } = this.#options
    if (state.kind !== 'refused') this.refusal = null
    const timer = timers.set(() => this.#dial(), this.#backoffMs * (0.5 + random.fraction() / 2))
    this.#backoffMs = Math.min(backoffMsMax, 2 * this.#backoffMs)
    this.#disconnect(reason, { kind: 'backoff', timer })
    events.onDown(reason)
  }

  /** Like `reconnect`, with the longest backoff. */
  backOff(reason: string): void {
    this.#backoffMs = backoffMsMax
    this.reconnect(reason)
  }

  close(reason: string): void {
    this.#disconnect(reason, { kind: 'closed' })
  }

  request(
    body: Request,
    timeoutMs: number,
    callback: (outcome: Outcome) => void,
    options?: SendOptions
  ): void {
    const state = this.#state
    if (state.kind !== 'ready') return callback({ kind: 'noResponse', reason: 'unreachable' })
    if (this.#pending.size >= linkRequestsInFlightMax || state.sender.isOverfull) {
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
    const counts = state.sender.route?.traffic.countRequest(
      options?.cause ?? requestTable[body.kind].cause,
      frame.bytes
    )
    const reservation = reservationFor(body, timeoutMs)
    const unsent = reservation === null ? null : frame
    this.#pending.set(id, { deadlineMs, sentMs, counts, callback, unsent })
    this.#sweepBy(deadlineMs)
    options?.cancellation?.listeners.push(this.#expire.bind(this, id))
    if (reservation === null) state.sender.send(frame, options?.lingerMs)
    else this.#reserveFor(id, reservation, timeoutMs, options?.cause)
  }

  /** Sends a large request once the peer has room for it. */
  #reserveFor(id: number, reservation: ReserveRequest, timeoutMs: number, cause: Cause = 'write') {
    const onOutcome = (outcome: Outcome) => {
      const pending = this.#pending.get(id)
      if (!pending?.unsent) return
      if (outcome.kind === 'noResponse') return this.#complete(id, outcome)
      if (outcome.kind !== 'acknowledged') return this.#complete(id, overloaded)
      if (this.#state.kind === 'ready') this.#state.sender.send(pending.unsent)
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

  #enter(state: LinkState): void {
    if ('timer' in this.#state) this.#options.timers.clear(this.#state.timer)
    this.#state = state
  }

  #disconnect(reason: string, next: LinkState): void {
    const state = this.#state
    this.#enter(next)
    if ('connection' in state) state.connection.close(reason)
    this.#clearSweepTimer()
    for (const id of [...this.#pending.keys()]) this.#complete(id, lost)
  }

  #dial(): void {
    const { transport, address, channel, timers } = this.#options
    const handshake = new DialerHandshake(this.#options.handshake)
    const decoder = new LinkDecoder()
    const connection = transport.dial(address, channel, {
      onOpen: () => connection.send(handshake.start()),
      onMessage: (message) => {
        if (this.isReady) this.#receiveFrames(decoder, message)
        else this.#shakeHands(handshake, message)
      },
      onRefused: (detail) => this.#refuse('tls', detail, true),
      onDrain: () => {
        if (this.#state.kind === 'ready') this.#state.sender.drained()
      },
      onClose: (reason) => {
        const state = this.#state
        if ('connection' in state && state.connection === connection) this.reconnect(reason)
      }
    })
    const timer = timers.set(() => this.reconnect('the handshake timed out'), handshakeTimeoutMs)
    this.#enter({ kind: 'handshaking', connection, timer })
  }

  #shakeHands(handshake: DialerHandshake, message: Uint8Array): void {
    if (this.#state.kind !== 'handshaking') return
    const { connection } = this.#state
    const { timers, events } = this.#options
    const outcome = handshake.receive(message)
    if (outcome.send !== null) connection.send(outcome.send)
    if (outcome.kind === 'ready') {
      const sender = new FrameSender(
        connection,
        timers,
        (id) => this.#pending.get(id) !== undefined
      )
      sender.route = this.#options.routeTo(outcome)
      this.#enter({ ...outcome, connection, sender })
      connection.trust?.()
      this.#backoffMs = backoffMsMin
      this.refusal = null
      events.onReady(outcome.peer, outcome.acceptorClockMs)
    } else if (outcome.kind === 'refused') {
      const { code, detail, send } = outcome
      // Another cluster, or a copy of a member that this node turns away, is no fault of this node.
      const isHarmless =
        code === 'itself' || code === 'cluster_id' || (code === 'address' && send !== null)
      this.#refuse(code, detail, !isHarmless)
      // A close can overtake the refusal, so the side that receives the refusal closes.
      if (outcome.send === null) this.reconnect(outcome.detail)
    }
  }

  #refuse(code: RefusalCode, detail: string, isMisconfigured: boolean): void {
    if (this.#state.kind !== 'handshaking') return
    this.#state = { ...this.#state, kind: 'refused' }
    this.refusal = isMisconfigured ? detail : null
    this.#options.events.onRefused(code, detail)
  }

  #receiveFrames(decoder: LinkDecoder, message: Uint8Array): void {
    this.#options.events.onHeard()
    let frames: DecodedFrame[]
    try {
      frames = decoder.decode(message)
    } catch (thrown) {
      if (!(thrown instanceof DecodeError)) throw thrown
      return this.reconnect(`malformed message: ${thrown.message}`)
    }
    for (const { id, body, bytes } of frames) {
      const counts = this.#pending.get(id)?.counts
      if (counts !== undefined) counts.responseBytes += bytes
      this.#complete(id, body === null || isRequest(body) ? lost : body)
    }
  }

  /** Ignores late responses. */
  #complete(id: number, outcome: Outcome): void {
    const pending = this.#pending.get(id)
    if (pending === undefined) return
    this.#pending.delete(id)
    if (outcome.kind === 'pong' && this.#state.kind === 'ready') {
      const elapsedMs = this.#options.clock.monotonic() - pending.sentMs
      this.#state.sender.route?.traffic.roundTrip.observe(elapsedMs)
    }
    pending.callback(outcome)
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
    let firstMs = Number.POSITIVE_INFINITY
    for (const [id, { deadlineMs }] of [...this.#pending]) {
      if (deadlineMs > nowMs) firstMs = Math.min(firstMs, deadlineMs)
      else this.#complete(id, timedOut)
    }
    if (this.#state.kind === 'ready') this.#state.sender.dropUnawaited()
    this.#sweepBy(firstMs)
  }

  #clearSweepTimer(): void {
    if (this.#sweepTimer !== null) this.#options.timers.clear(this.#sweepTimer)
    this.#sweepTimer = null
    this.#sweepAtMs = Number.POSITIVE_INFINITY
  }
}
