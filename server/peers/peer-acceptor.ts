import { linkRequestsInFlightMax, smallMessageBytesMax } from '../../core/limits.ts'
import type { Channel, Connection, ConnectionEvents, TimerHandle } from '../../core/ports.ts'
import type { Trace } from '../../core/trace.ts'
import type { Hold } from '../process/fair-share.ts'
import type { RequestMemory } from '../process/request-memory.ts'
import { type DecodedFrame, encodeFrame } from './codec/frame-codec.ts'
import { isRequest, type Request, type Response } from './codec/frames.ts'
import type { Greeting } from './codec/handshake-codec.ts'
import { LinkDecoder } from './codec/link-codec.ts'
import { FrameSender } from './frame-sender.ts'
import {
  AcceptorHandshake,
  type AcceptorHandshakeOptions,
  handshakeTimeoutMs,
  type RefusalCode
} from './handshake.ts'
import { mayShareFrame } from './key-batches.ts'
import { LinkMemory } from './link-memory.ts'
import type { PeerLinkOptions } from './peer-link.ts'

export interface RequestOrigin {
  readonly nodeId: string
  readonly epoch: string
  readonly channel: Channel
  /** Identifies the connection, so that a handler can detect a reconnect. */
  readonly connection: object
  /** Covers the values of the request, and may grow for those of the response. It is released when the response has left. */
  readonly memory: Hold
  readonly linkMemory: LinkMemory
  /** The sender's span, if the request is sampled. `PeerService` replaces it with a `trace`. */
  readonly traceparent?: string | undefined
  readonly trace?: Trace | undefined
}

/** A request that has arrived from a peer. Its handler calls `respond` exactly once. */
export interface PeerCall {
  readonly request: Request
  readonly origin: RequestOrigin
  readonly respond: (response: Response) => void
}

/** Executes the requests of one frame. There is at least one, and all have the same kind, bucket and ring epoch. */
export type RequestHandler = (calls: readonly PeerCall[]) => void

export interface PeerAcceptorOptions extends Pick<PeerLinkOptions, 'timers' | 'epoch' | 'routeTo'> {
  readonly handshake: AcceptorHandshakeOptions
  readonly memory: RequestMemory
  readonly handle: RequestHandler
  /** Called after the handshake, before the first request. */
  readonly onReady: (acceptor: PeerAcceptor, peer: Greeting) => void
  /** Called for the first ping, which shows that the peer uses this link. */
  readonly onFirstPing?: (peer: Greeting, connection: Connection) => void
  /** Called when an authenticated connection closes. */
  readonly onGone: (acceptor: PeerAcceptor) => void
  readonly onRefused: (remote: string, code: RefusalCode, detail: string) => void
}

/** An incoming connection from a peer: authenticates it, then serves its requests. */
export class PeerAcceptor implements ConnectionEvents {
  readonly #options: PeerAcceptorOptions
  readonly connection: Connection
  readonly #handshake: AcceptorHandshake
  readonly #sender: FrameSender
  readonly #decoder = new LinkDecoder()
  readonly #timer: TimerHandle
  /** Both are null until the peer is authenticated. */
  peer: Greeting | null = null
  #linkMemory: LinkMemory | null = null
  #inFlight = 0
  #isClosed = false
  #isRefused = false
  #wasPinged = false

  constructor(connection: Connection, options: PeerAcceptorOptions) {
    this.#options = options
    this.connection = connection
    this.#handshake = new AcceptorHandshake(options.handshake)
    this.#sender = new FrameSender(connection, options.timers)
    const timeOut = () => connection.close('the handshake timed out')
    this.#timer = options.timers.set(timeOut, handshakeTimeoutMs)
  }

  onOpen(): void {}

  onMessage(message: Uint8Array): void {
    if (this.peer === null || this.#linkMemory === null) return this.#shakeHands(message)
    const frames = this.#decoder.decodeOrHangUp(message, (reason) => this.connection.close(reason))
    for (const frame of frames) this.#handle(this.peer, this.#linkMemory, frame)
  }

  onDrain(): void {
    this.#sender.drained()
  }

  onClose(): void {
    this.#isClosed = true
    this.#options.timers.clear(this.#timer)
    this.#sender.close()
    this.#linkMemory?.close()
    if (this.peer !== null) this.#options.onGone(this)
  }

  #shakeHands(message: Uint8Array): void {
    if (this.#isClosed || this.#isRefused) return
    const outcome = this.#handshake.receive(message)
    this.#isRefused = outcome.kind === 'refused'
    if (outcome.send !== null) this.connection.send(outcome.send)
    if (outcome.kind === 'ready') {
      const { memory, timers, routeTo, onReady } = this.#options
      timers.clear(this.#timer)
      this.peer = outcome.peer
      this.#linkMemory = new LinkMemory(memory, outcome.peer.nodeId, timers)
      this.#sender.route = routeTo(outcome.peer)
      this.connection.trust?.()
      onReady(this, outcome.peer)
    } else if (outcome.kind === 'refused') {
      this.#options.onRefused(this.connection.remote, outcome.code, outcome.detail)
      // A close can overtake the refusal, so the side that receives the refusal closes.
      if (outcome.send === null) this.connection.close(outcome.detail)
    }
  }

  #handle(peer: Greeting, linkMemory: LinkMemory, frame: DecodedFrame): void {
    const { epoch, entries, traceparent } = frame
    // The limit is twice the sender's, because the sender stops counting requests that time out.
    if (this.#inFlight + this.#sender.waitingEntries >= 2 * linkRequestsInFlightMax) {
      return this.connection.close('more requests in flight than the protocol allows')
    }
    const { connection } = this
    const { channel } = connection
    const { nodeId } = peer
    const calls: PeerCall[] = []
    for (const { id, body: request } of entries) {
      if (request === null || !isRequest(request)) {
        const problem = `node ${this.#options.handshake.self.nodeId} does not know this request`
        this.#fail(id, 'bad_request', `${problem}: run the same release on all nodes`)
        continue
      }
      if (request.kind === 'ping' && !this.#wasPinged) {
        this.#wasPinged = true
        this.#options.onFirstPing?.(peer, connection)
      }
      const memory = this.#admit(id, request, linkMemory)
      if (memory === null) continue
      const origin = { nodeId, epoch, channel, connection, memory, linkMemory, traceparent }
      // A relay finishes the objects of one message in several ticks. The responses linger so that they share a message too.
      const lingerMs = request.kind === 'relay' ? request.lingerMs : 0
      const respond = (response: Response) => this.#respond(id, response, memory, lingerMs)
      calls.push({ request, origin, respond })
    }
    if (calls.length > 0) this.#options.handle(calls)
  }

  /** Returns the memory of a request. If there is no room, it refuses the request and returns null. */
  #admit(id: number, request: Request, linkMemory: LinkMemory): Hold | null {
    const { isOverfull } = this.#sender
    const memory = isOverfull ? null : linkMemory.holdFor(request)
    if (memory !== null) this.#inFlight++
    else if (isOverfull) this.#fail(id, 'overloaded', 'too many unsent responses')
    else this.#fail(id, 'overloaded', 'no memory is free for this request')
    return memory
  }

  #respond(id: number, body: Response, memory: Hold, lingerMs: number): void {
    this.#inFlight--
    if (this.#isClosed) return memory.release()
    const entry = { id, epoch: this.#options.epoch(), body }
    if (mayShareFrame(entry)) {
      memory.resize(0)
      return this.#sender.sendInBatch(entry, null, lingerMs)
    }
    const reply = encodeFrame(entry)
    const isLarge = reply.bytes > smallMessageBytesMax
    memory.resize(isLarge ? reply.bytes : 0)
    this.#sender.send(isLarge ? { ...reply, hold: memory } : reply, lingerMs)
  }

  #fail(id: number, code: 'bad_request' | 'overloaded', message: string): void {
    const body = { kind: 'failure', code, message, details: '' } as const
    this.#sender.send(encodeFrame({ id, epoch: this.#options.epoch(), body }))
  }
}
