import { equalBytes } from '../../core/bytes.ts'
import { linkRequestsInFlightMax } from '../../core/limits.ts'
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
import { ConnectionProbe } from './connection-probe.ts'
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
import {
  type NoResponse,
  type OnOutcome,
  type Outcome,
  type Request,
  requestTable,
  type SendOptions
} from './requests.ts'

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
  /** Whether the peer is expected to answer a new connection if the current one closes. */
  readonly mayRedial: () => boolean
  readonly events: {
    onReady(peer: Greeting, peerClockMs: number): void
    /** A new connection leads to the same process. `reason` says why the previous one has ended. */
    onRedialed(channel: Channel, reason: string): void
    /** The address has led to a known node that advertises another one. */
    onAlias?(peer: Greeting): void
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
  | {
      kind: 'ready'
      connection: OutgoingConnection
      peer: Greeting
      client: PeerClient
      probe: ConnectionProbe | null
    }

/** A request that the link has taken. */
interface LinkRequest {
  readonly body: Request
  /** The peer must get this epoch however late the request is sent, because the sender has chosen the peer by that ring. */
  readonly epoch: string
  readonly deadlineMs: number
  readonly callback: OnOutcome
  readonly options: SendOptions | undefined
  /** Whether it was in flight on a connection that has closed. */
  wasInterrupted: boolean
}

/** The replacement of a connection. While it lasts, the peer counts as up. */
interface Redial {
  readonly peer: Greeting
  readonly reason: string
  /** The requests that wait for the new connection, with the timers of their deadlines. */
  readonly waiting: Map<LinkRequest, TimerHandle>
}

export const advertisesAnotherAddress = 'the node advertises another address'
const backoffLimits = { minMs: 100, maxMs: 2000 }
/** The peer is down after this many redials without a response. The first may be closed for the same reason as its predecessor. */
const redialsMax = 2
/** The connections of a link are replaced at most this often. */
const redialSpacingMs = 50

/**
 * An outgoing link to a peer. It dials with backoff, shakes hands, and then carries calls. Proxies close the connections of
 * healthy nodes, so the link redials at once, and reports the peer as down only if that fails.
 */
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
  #redial: Redial | null = null
  /** The redials since the latest response. */
  #redials = 0
  /** The earliest monotonic time of the next replacement. */
  #nextRedialMs = 0

  constructor(options: PeerLinkOptions) {
    this.#options = options
    this.address = options.address
  }

  /** Whether the link takes requests. During a redial, they wait. */
  get isReady(): boolean {
    return this.peer !== null
  }

  get isRedialing(): boolean {
    return this.#redial !== null
  }

  get peer(): Greeting | null {
    return this.#state.kind === 'ready' ? this.#state.peer : (this.#redial?.peer ?? null)
  }

  /** Null unless the link has a connection. */
  get client(): PeerClient | null {
    return this.#state.kind === 'ready' ? this.#state.client : null
  }

  /** Null unless the link has a bulk connection. */
  get probe(): ConnectionProbe | null {
    return this.#state.kind === 'ready' ? this.#state.probe : null
  }

  get inFlight(): number {
    return this.client?.inFlight ?? this.#redial?.waiting.size ?? 0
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
    } else if (this.#state.kind === 'backoff' && !this.isRedialing) this.#dial()
  }

  /** Replaces the connection without reporting the peer as down. If the peer is not expected to answer, it is like `reconnect`. */
  redial(reason: string): void {
    const { clock, timers, mayRedial } = this.#options
    const { peer } = this
    const isRefused = this.#state.kind === 'refused'
    if (peer === null || isRefused || this.#redials >= redialsMax || !mayRedial())
      return this.reconnect(reason)
    const nowMs = clock.monotonic()
    const delayMs = this.isRedialing ? 0 : Math.max(0, this.#nextRedialMs - nowMs)
    this.#nextRedialMs = nowMs + delayMs + redialSpacingMs
    this.#redials++
    this.#redial ??= { peer, reason, waiting: new Map() }
    this.#disconnect(reason, { kind: 'backoff', timer: timers.set(() => this.#dial(), delayMs) })
  }

  /** Closes the connection, reports the peer as down, and dials again after the backoff. */
  reconnect(reason: string): void {
    const state = this.#state
    if (!('connection' in state) && !this.isRedialing) return
    const { timers, random, events } = this.#options
    if (state.kind !== 'refused') this.refusal = null
    const timer = timers.set(() => this.#dial(), backoffMs(++this.#failures, backoffLimits, random))
    const waiting = this.#endRedial()
    this.#disconnect(reason, { kind: 'backoff', timer })
    events.onDown(reason)
    for (const request of waiting) finish(request, noResponse('unreachable'))
  }

  /** Like `reconnect`, with the longest backoff. */
  backOff(reason: string): void {
    this.#failures = Infinity
    this.reconnect(reason)
  }

  close(reason: string): void {
    const waiting = this.#endRedial()
    this.#disconnect(reason, { kind: 'closed' })
    for (const request of waiting) finish(request, noResponse('unreachable'))
  }

  request(body: Request, timeoutMs: number, callback: OnOutcome, options?: SendOptions): void {
    const { clock, epoch } = this.#options
    const deadlineMs = clock.monotonic() + timeoutMs
    const request = { body, epoch: epoch(), deadlineMs, callback, options, wasInterrupted: false }
    this.#send(request, timeoutMs, options)
  }

  #send(request: LinkRequest, timeoutMs: number, options: SendOptions | undefined): void {
    const state = this.#state
    if (state.kind !== 'ready') return this.#awaitRedial(request)
    const { connection, client } = state
    const onOutcome = (outcome: Outcome) => {
      const isLost = outcome.kind === 'noResponse' && outcome.reason === 'lost'
      if (!isLost || !connection.isClosed) return finish(request, outcome)
      request.wasInterrupted = true
      if (this.#uses(connection)) void connection.closed.then(() => this.#awaitRedial(request))
      else this.#awaitRedial(request)
    }
    client.request(request.body, timeoutMs, onOutcome, options)
  }

  #awaitRedial(request: LinkRequest): void {
    const { clock, timers } = this.#options
    const waiting = this.#redial?.waiting
    // The wait of a ping would count as the round trip of a slow link. A new ping follows the redial.
    if (waiting === undefined || request.body.kind === 'ping')
      return finish(request, noResponse('unreachable'))
    if (waiting.size >= linkRequestsInFlightMax) return finish(request, noResponse('overloaded'))
    const expire = () => {
      waiting.delete(request)
      finish(request, noResponse('timeout'))
    }
    waiting.set(request, timers.set(expire, Math.max(0, request.deadlineMs - clock.monotonic())))
  }

  /** Returns the requests that have waited. */
  #endRedial(): LinkRequest[] {
    const waiting = [...(this.#redial?.waiting ?? [])]
    this.#redial = null
    for (const [, timer] of waiting) this.#options.timers.clear(timer)
    return waiting.map(([request]) => request)
  }

  /** Sends a request that has waited for the new connection, unless the peer must not get it twice. */
  #resume(request: LinkRequest): void {
    const { body, epoch, deadlineMs, options, wasInterrupted } = request
    const leftMs = deadlineMs - this.#options.clock.monotonic()
    if (leftMs <= 0) finish(request, noResponse('timeout'))
    else if (wasInterrupted && !requestTable[body.kind].repeat)
      request.callback(noResponse('interrupted'))
    else this.#send(request, leftMs, { ...options, epoch })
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
    void this.#shakeHands(connection).then(() =>
      connection.closed.then((reason) => {
        if (this.#uses(connection)) this.redial(reason)
      })
    )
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
    const reason = `the connection attempt timed out after ${handshakeTimeoutMs} ms while it waited for ${step}`
    this.#options.events.onStalled?.(step, reason)
    this.reconnect(reason)
  }

  async #shakeHands(connection: OutgoingConnection): Promise<void> {
    const { channel, events } = this.#options
    const handshake = new DialerHandshake(this.#options.handshake, channel, this.address)
    await connection.send(handshake.start())
    const outcome = await shakeHands(connection, handshake)
    if (outcome === null || !this.#uses(connection)) return
    if (outcome.kind === 'ready') this.#use(connection, outcome.peer, outcome.acceptorClockMs)
    else if (outcome.kind === 'alias') {
      events.onAlias?.(outcome.peer)
      this.backOff(advertisesAnotherAddress)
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

  #use(connection: OutgoingConnection, peer: Greeting, peerClockMs: number): void {
    const { channel, clock, timers, epoch, routeTo, events } = this.#options
    const redial = this.#redial
    if (redial !== null && !equalBytes(redial.peer.process, peer.process))
      return this.reconnect('the peer has restarted')
    const noteResponse = () => {
      this.silentBeats = 0
      this.#redials = 0
    }
    const route = routeTo(peer, () => {
      noteResponse()
      events.onHeard()
    })
    const client = new PeerClient(connection, { route, clock, timers, epoch })
    // The answer to a probe must not make a peer look up whose small connection is dead.
    const probe =
      channel === 'bulk' ? new ConnectionProbe(connection, routeTo(peer, noteResponse)) : null
    this.#enter({ kind: 'ready', connection, peer, client, probe })
    this.#failures = 0
    this.silentBeats = 0
    this.refusal = null
    if (redial === null) return events.onReady(peer, peerClockMs)
    for (const request of this.#endRedial()) this.#resume(request)
    events.onRedialed(channel, redial.reason)
  }

  #refuse(code: RefusalCode, detail: string, isMisconfigured: boolean): void {
    if (this.#state.kind !== 'handshaking') return
    this.#state = { ...this.#state, kind: 'refused' }
    this.refusal = isMisconfigured ? detail : null
    this.#options.events.onRefused(code, detail)
  }
}

/** Reports an outcome. The refusal of a second copy must not hide that the peer may have executed the first. */
function finish({ callback, wasInterrupted }: LinkRequest, outcome: Outcome): void {
  const hasFailed =
    outcome.kind === 'noResponse' ? outcome.reason !== 'timeout' : outcome.kind === 'failure'
  callback(wasInterrupted && hasFailed ? noResponse('lost') : outcome)
}

function noResponse(reason: NoResponse['reason']): NoResponse {
  return { kind: 'noResponse', reason }
}
