import type {
  Channel,
  Clock,
  Connection,
  DialStep,
  RandomSource,
  TimerHandle,
  Timers,
  Transport
} from '../../core/ports.ts'
import { backoffMs } from '../../core/waiting.ts'
import type { Request } from './codec/frames.ts'
import type { Greeting } from './codec/handshake-codec.ts'
import { LinkDecoder } from './codec/link-codec.ts'
import type { PeerRoute } from './frame-sender.ts'
import {
  DialerHandshake,
  type HandshakeOptions,
  handshakeTimeoutMs,
  type RefusalCode
} from './handshake.ts'
import { LinkRequests, type OnOutcome, type SendOptions } from './link-requests.ts'

export interface PeerLinkOptions {
  readonly address: string
  readonly channel: Channel
  readonly transport: Transport
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  readonly handshake: HandshakeOptions
  readonly epoch: () => string
  readonly routeTo: (peer: Greeting) => PeerRoute | null
  readonly events: {
    onReady(peer: Greeting, peerClockMs: number): void
    onHeard(): void
    onDown(reason: string): void
    onRefused(code: RefusalCode, detail: string): void
    onStalled?(step: DialStep, reason: string): void
  }
}

type LinkState =
  | { kind: 'new' | 'closed' }
  | { kind: 'backoff'; timer: TimerHandle }
  | { kind: 'handshaking' | 'refused'; connection: Connection; timer: TimerHandle }
  | { kind: 'ready'; connection: Connection; peer: Greeting; requests: LinkRequests }

const backoffLimits = { minMs: 100, maxMs: 2000 }

/** An outgoing link to a peer. It dials with backoff, shakes hands, and then carries requests until it has to dial again. */
export class PeerLink {
  readonly address: string
  /** Why the last handshake failed, if one of the two nodes is misconfigured. */
  refusal: string | null = null
  readonly #options: PeerLinkOptions
  #state: LinkState = { kind: 'new' }
  /** The attempts that have failed since the link was last ready. */
  #failures = 0
  /** What the latest dial waits for. Null until the transport reports a step. */
  #step: DialStep | null = null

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
    return this.#requests?.inFlight ?? 0
  }

  get hasOpenBatch(): boolean {
    return this.#requests?.sender.hasOpenBatch === true
  }

  start(): void {
    if (this.#state.kind === 'new') this.#dial()
  }

  /** Dials at once. It gives up a dial that waits for its TCP connection, because the peer may have left that IP address. */
  skipBackoff(): void {
    if (this.#state.kind === 'handshaking' && this.#step === 'the TCP connection') {
      this.#disconnect('the link is dialed again', { kind: 'new' })
      this.#dial()
    } else if (this.#state.kind === 'backoff') this.#dial()
  }

  /** Closes the connection and dials again after the backoff. */
  reconnect(reason: string): void {
    const state = this.#state
    if (!('connection' in state)) return
    const { timers, random, events } = this.#options
    if (state.kind !== 'refused') this.refusal = null
    const timer = timers.set(() => this.#dial(), backoffMs(++this.#failures, backoffLimits, random))
    this.#disconnect(reason, { kind: 'backoff', timer })
    events.onDown(reason)
  }

  /** Like `reconnect`, with the longest backoff. */
  backOff(reason: string): void {
    this.#failures = Infinity
    this.reconnect(reason)
  }

  close(reason: string): void {
    this.#disconnect(reason, { kind: 'closed' })
  }

  request(body: Request, timeoutMs: number, callback: OnOutcome, options?: SendOptions): void {
    if (this.#requests === null) callback({ kind: 'noResponse', reason: 'unreachable' })
    else this.#requests.request(body, timeoutMs, callback, options)
  }

  get #requests(): LinkRequests | null {
    return this.#state.kind === 'ready' ? this.#state.requests : null
  }

  #uses(connection: Connection): boolean {
    return 'connection' in this.#state && this.#state.connection === connection
  }

  #enter(state: LinkState): void {
    if ('timer' in this.#state) this.#options.timers.clear(this.#state.timer)
    this.#state = state
  }

  #disconnect(reason: string, next: LinkState): void {
    const state = this.#state
    this.#enter(next)
    if ('connection' in state) state.connection.close(reason)
    if (state.kind === 'ready') state.requests.close()
  }

  #dial(): void {
    const { transport, address, channel, timers, events } = this.#options
    const handshake = new DialerHandshake(this.#options.handshake)
    const decoder = new LinkDecoder()
    this.#step = null
    const connection: Connection = transport.dial(address, channel, {
      onStep: (step) => {
        this.#step = step
      },
      onStalled: (step, reason) => events.onStalled?.(step, reason),
      onOpen: () => connection.send(handshake.start()),
      onMessage: (message) => {
        if (!this.#uses(connection)) return
        if (!this.isReady) return this.#shakeHands(handshake, message)
        events.onHeard()
        const frames = decoder.decodeOrHangUp(message, (reason) => this.reconnect(reason))
        this.#requests?.receive(frames)
      },
      onRefused: (detail) => this.#refuse('tls', detail, true),
      onDrain: () => this.#requests?.sender.drained(),
      onClose: (reason) => {
        if (this.#uses(connection)) this.reconnect(reason)
      }
    })
    const timer = timers.set(() => this.#timeOut(), handshakeTimeoutMs)
    this.#enter({ kind: 'handshaking', connection, timer })
  }

  #timeOut(): void {
    const step = this.#step
    if (step === null || this.#state.kind === 'refused') {
      return this.reconnect('the handshake timed out')
    }
    const reason = `the dial timed out after ${handshakeTimeoutMs} ms while it waited for ${step}`
    this.#options.events.onStalled?.(step, reason)
    this.reconnect(reason)
  }

  #shakeHands(handshake: DialerHandshake, message: Uint8Array): void {
    if (this.#state.kind !== 'handshaking') return
    const { connection } = this.#state
    const { routeTo, events } = this.#options
    const outcome = handshake.receive(message)
    if (outcome.send !== null) connection.send(outcome.send)
    if (outcome.kind === 'ready') {
      const requests = new LinkRequests(connection, routeTo(outcome.peer), this.#options)
      this.#enter({ kind: 'ready', connection, peer: outcome.peer, requests })
      connection.trust?.()
      this.#failures = 0
      this.refusal = null
      events.onReady(outcome.peer, outcome.acceptorClockMs)
    } else if (outcome.kind === 'refused') {
      const { code, detail, send } = outcome
      // This node is not misconfigured if it meets itself or another cluster, or if it refuses a copy of a member.
      const isHarmless =
        code === 'itself' || code === 'cluster_id' || (code === 'address' && send !== null)
      this.#refuse(code, detail, !isHarmless)
      // A close can overtake the refusal, so the side that receives the refusal closes.
      if (send === null) this.reconnect(detail)
    }
  }

  #refuse(code: RefusalCode, detail: string, isMisconfigured: boolean): void {
    if (this.#state.kind !== 'handshaking') return
    this.#state = { ...this.#state, kind: 'refused' }
    this.refusal = isMisconfigured ? detail : null
    this.#options.events.onRefused(code, detail)
  }
}
