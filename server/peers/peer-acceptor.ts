import { DecodeError } from '../../core/errors.ts'
import { linkRequestsInFlightMax, smallMessageBytesMax } from '../../core/limits.ts'
import type * as ports from '../../core/ports.ts'
import type { Trace } from '../../core/trace.ts'
import type { Hold } from '../process/fair-share.ts'
import type { RequestMemory } from '../process/request-memory.ts'
import { decodeLinkMessage, encodeFrame } from './codec/frame-codec.ts'
import { type Frame, isRequest, type Request, type Response } from './codec/frames.ts'
import type { Greeting } from './codec/handshake-codec.ts'
import { PieceJoiner } from './codec/pieces.ts'
import { FrameSender, type Route } from './frame-sender.ts'
import {
  AcceptorHandshake,
  type AcceptorHandshakeOptions,
  type AgreedPeer,
  handshakeTimeoutMs,
  type RefusalCode
} from './handshake.ts'
import { LinkMemory } from './link-memory.ts'

export interface RequestOrigin {
  readonly nodeId: string
  readonly epoch: string
  readonly channel: ports.Channel
  /** Identifies the connection, so that a handler can detect a reconnect. */
  readonly connection: object
  /** Covers the values of the request, and may grow for those of the response. It is released when the response has left. */
  readonly memory: Hold
  readonly linkMemory: LinkMemory
  /** The sender's span, if the request is sampled. `PeerService` replaces it with a `trace`. */
  readonly traceparent?: string | undefined
  readonly trace?: Trace | undefined
}

/** Executes a request and calls `respond` exactly once. */
export type RequestHandler = (
  request: Request,
  origin: RequestOrigin,
  respond: (response: Response) => void
) => void

export interface PeerAcceptorOptions {
  readonly handshake: AcceptorHandshakeOptions
  readonly timers: ports.Timers
  readonly memory: RequestMemory
  readonly epoch: () => string
  readonly handle: RequestHandler
  readonly routeTo: (peer: AgreedPeer) => Route | null
  /** Called after the handshake, before the first request. */
  readonly onReady: (acceptor: PeerAcceptor, peer: Greeting) => void
  /** Called when an authenticated connection closes. */
  readonly onGone: (acceptor: PeerAcceptor) => void
  readonly onRefused: (remote: string, code: RefusalCode, detail: string) => void
}

interface AcceptedPeer {
  readonly peer: Greeting
  readonly linkMemory: LinkMemory
}

/** An incoming connection from a peer: authenticates it, then serves its requests. */
export class PeerAcceptor implements ports.ConnectionEvents {
  readonly #options: PeerAcceptorOptions
  readonly connection: ports.Connection
  readonly #handshake: AcceptorHandshake
  readonly #sender: FrameSender
  readonly #joiner = new PieceJoiner()
  readonly #timer: ports.TimerHandle
  #peer: AcceptedPeer | null = null
  #inFlight = 0
  #closed = false
  #isRefused = false

  constructor(connection: ports.Connection, options: PeerAcceptorOptions) {
    this.#options = options
    this.connection = connection
    this.#handshake = new AcceptorHandshake(options.handshake)
    this.#sender = new FrameSender(connection, options.timers)
    const timeOut = () => connection.close('the handshake timed out')
    this.#timer = options.timers.set(timeOut, handshakeTimeoutMs)
  }

  /** Null until the peer is authenticated. */
  get peer(): Greeting | null {
    return this.#peer?.peer ?? null
  }

  onOpen(): void {}

  onMessage(message: Uint8Array): void {
    if (this.#peer !== null) this.#receiveFrames(this.#peer, message)
    else if (!this.#isRefused) this.#shakeHands(message)
  }

  onDrain(): void {
    this.#sender.drained()
  }

  onClose(): void {
    this.#closed = true
    this.#options.timers.clear(this.#timer)
    this.#sender.close()
    this.#peer?.linkMemory.close()
    if (this.#peer !== null) this.#options.onGone(this)
  }

  #shakeHands(message: Uint8Array): void {
    if (this.#closed) return
    const outcome = this.#handshake.receive(message)
    this.#isRefused = outcome.kind === 'refused'
    if (outcome.send !== null) this.connection.send(outcome.send)
    if (outcome.kind === 'ready') {
      this.#options.timers.clear(this.#timer)
      const { memory, timers } = this.#options
      const linkMemory = new LinkMemory(memory, outcome.peer.nodeId, timers)
      this.#peer = { peer: outcome.peer, linkMemory }
      this.#sender.route = this.#options.routeTo(outcome)
      this.connection.trust?.()
      this.connection.allowIdle?.()
      this.#options.onReady(this, outcome.peer)
    } else if (outcome.kind === 'refused') {
      this.#options.onRefused(this.connection.remote, outcome.code, outcome.detail)
      // A close can overtake the refusal, so the side that receives the refusal closes.
      if (outcome.send === null) this.connection.close(outcome.detail)
    }
  }

  #receiveFrames(peer: AcceptedPeer, message: Uint8Array): void {
    const unknown: number[] = []
    let frames: Frame[]
    try {
      frames = decodeLinkMessage(this.#joiner.receive(message), (id) => unknown.push(id))
    } catch (thrown) {
      if (!(thrown instanceof DecodeError)) throw thrown
      return this.connection.close(`malformed message: ${thrown.message}`)
    }
    for (const id of unknown) this.#handle(peer, id, '', null)
    for (const { id, epoch, body, traceparent } of frames) {
      this.#handle(peer, id, epoch, isRequest(body) ? body : null, traceparent)
    }
  }

  /** `request` is null for a frame that holds no request of this release. */
  #handle(
    { peer, linkMemory }: AcceptedPeer,
    id: number,
    epoch: string,
    request: Request | null,
    traceparent?: string
  ): void {
    // Twice the sender's limit, because the sender stops counting requests that time out.
    if (this.#inFlight + this.#sender.waitingFrames >= 2 * linkRequestsInFlightMax) {
      return this.connection.close('more requests in flight than the protocol allows')
    }
    if (request === null) {
      const problem = `node ${this.#options.handshake.self.nodeId} does not know this request`
      return this.#fail(id, 'bad_request', `${problem}: run the same release on all nodes`)
    }
    if (this.#sender.isOverfull) return this.#fail(id, 'overloaded', 'too many unsent responses')
    const memory = linkMemory.holdFor(request)
    if (memory === null) return this.#fail(id, 'overloaded', 'no memory is free for this request')
    this.#inFlight++
    const connection = this.connection
    const { channel } = connection
    const origin = {
      nodeId: peer.nodeId,
      epoch,
      channel,
      connection,
      memory,
      linkMemory,
      traceparent
    }
    // A relay finishes the objects of one message in several ticks. Their responses share a message again.
    const lingerMs = request.kind === 'relay' ? request.lingerMs : 0
    this.#options.handle(request, origin, (response) => {
      this.#inFlight--
      if (this.#closed) return memory.release()
      const frame = encodeFrame({ id, epoch: this.#options.epoch(), body: response })
      const isLarge = frame.bytes > smallMessageBytesMax
      memory.resize(isLarge ? frame.bytes : 0)
      this.#sender.send(isLarge ? { ...frame, hold: memory } : frame, lingerMs)
    })
  }

  #fail(id: number, code: 'bad_request' | 'overloaded', message: string): void {
    const body = { kind: 'failure', code, message, details: '' } as const
    this.#sender.send(encodeFrame({ id, epoch: this.#options.epoch(), body }))
  }
}
