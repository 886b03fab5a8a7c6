import type {
  Channel,
  Clock,
  DialStep,
  OutgoingConnection,
  RandomSource,
  TimerHandle,
  Timers,
  Transport
} from '../../core/ports.ts'
import { backoffMs } from '../../core/waiting.ts'
import {
  DialerHandshake,
  type Greeting,
  type HandshakeOptions,
  handshakeTimeoutMs,
  type RefusalCode,
  shakeHands
} from './handshake.ts'
import type { PeerRoute } from './message-stream.ts'
import { PeerClient } from './peer-client.ts'
import type { OnOutcome, Request, SendOptions } from './requests.ts'

export interface PeerLinkOptions {
  readonly address: string
  readonly channel: Channel
  readonly transport: Transport
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  readonly handshake: HandshakeOptions
  readonly epoch: () => string
  readonly routeTo: (peer: Greeting, onHeard: () => void) => PeerRoute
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
  | { kind: 'handshaking' | 'refused'; connection: OutgoingConnection; timer: TimerHandle }
  | { kind: 'ready'; connection: OutgoingConnection; peer: Greeting; client: PeerClient }

const backoffLimits = { minMs: 100, maxMs: 2000 }

/** An outgoing link to a peer. It dials with backoff, shakes hands, and then carries calls until it has to dial again. */
export class PeerLink {
  readonly address: string
  /** Why the last handshake failed, if one of the two nodes is misconfigured. */
  refusal: string | null = null
  /** The heartbeats that the peer has left unanswered since this link last heard from it. */
  silentBeats = 0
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

  /** Null unless the link is ready. */
  get client(): PeerClient | null {
    return this.#state.kind === 'ready' ? this.#state.client : null
  }

  get inFlight(): number {
    return this.client?.inFlight ?? 0
  }

  start(): void {
    if (this.#state.kind === 'new') this.#dial()
  }

  /** Dials at once. It gives up a dial that waits for its connection, because the peer may have left that IP address. */
  skipBackoff(): void {
    const isConnecting = this.#step === 'the connection' || this.#step === 'the TCP connection'
    if (this.#state.kind === 'handshaking' && isConnecting) {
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
    if (this.client === null) callback({ kind: 'noResponse', reason: 'unreachable' })
    else this.client.request(body, timeoutMs, callback, options)
  }

  #uses(connection: OutgoingConnection): boolean {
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
    if (state.kind === 'ready') state.client.close()
  }

  #dial(): void {
    const { transport, address, channel, events } = this.#options
    this.#step = null
    const connection = transport.dial(address, channel, {
      onStep: (step) => {
        this.#step = step
        if (this.#state.kind === 'handshaking' && this.#uses(connection))
          this.#awaitStep(connection)
      },
      onStalled: (step, reason) => events.onStalled?.(step, reason),
      onRefused: (code, detail) => this.#refuse(code, detail, true)
    })
    this.#awaitStep(connection)
    void this.#shakeHands(connection)
      .then(() => connection.closed)
      .then((reason) => {
        if (this.#uses(connection)) this.reconnect(reason)
      })
  }

  /** Each step has its own time limit, because a dial after a failed one takes up to eight round trips. */
  #awaitStep(connection: OutgoingConnection): void {
    const timer = this.#options.timers.set(() => this.#timeOut(), handshakeTimeoutMs)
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

  async #shakeHands(connection: OutgoingConnection): Promise<void> {
    const { channel, clock, timers, epoch, routeTo, events } = this.#options
    const handshake = new DialerHandshake(this.#options.handshake, channel)
    await connection.send(handshake.start())
    const outcome = await shakeHands(connection, handshake)
    if (outcome === null || !this.#uses(connection)) return
    if (outcome.kind === 'ready') {
      const route = routeTo(outcome.peer, () => {
        this.silentBeats = 0
        events.onHeard()
      })
      const client = new PeerClient(connection, { channel, route, clock, timers, epoch })
      this.#enter({ kind: 'ready', connection, peer: outcome.peer, client })
      this.#failures = 0
      this.silentBeats = 0
      this.refusal = null
      events.onReady(outcome.peer, outcome.acceptorClockMs)
    } else {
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
