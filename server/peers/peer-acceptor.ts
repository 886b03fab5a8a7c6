import { DecodeError } from '../../core/errors.ts'
import { linkRequestsInFlightMax } from '../../core/limits.ts'
import type {
  Channel,
  Connection,
  ConnectionEvents,
  TimerHandle,
  Timers
} from '../../core/ports.ts'
import { isLeftBehind } from './foreign-cluster.ts'
import { FrameSender } from './frame-sender.ts'
import {
  AcceptorHandshake,
  type AcceptorHandshakeOptions,
  type AgreedPeer,
  type RefusalCode
} from './handshake.ts'
import { isRequest } from './peer-link.ts'
import { RecentIds } from './recent-ids.ts'
import { decodeLinkMessage, encodeFrame } from './wire/frame-codec.ts'
import type { Frame, Request, Response } from './wire/frames.ts'
import type { Greeting } from './wire/handshake-codec.ts'

/** Who asks, and by which member set. */
export interface RequestOrigin {
  readonly nodeId: string
  readonly epoch: string
  /** Of the peer protocol: what the asking node understands. */
  readonly version: number
  readonly channel: Channel
  /** Tells the connections of one peer apart: what was on its way by an earlier one is lost. */
  readonly connection: object
}

/** Carries a request out and responds exactly once, at once or later. */
export type RequestHandler = (
  request: Request,
  origin: RequestOrigin,
  respond: (response: Response) => void
) => void

export interface PeerAcceptorOptions {
  readonly handshake: AcceptorHandshakeOptions
  readonly timers: Timers
  /** The epoch that responses are sent under. */
  readonly epoch: () => string
  readonly handle: RequestHandler
  /** The peer has proven who it is. Called before anything of it is handled. */
  readonly onReady: (acceptor: PeerAcceptor, peer: Greeting) => void
  /** A connection that was ready is gone. */
  readonly onGone: (acceptor: PeerAcceptor) => void
  readonly onRefused: (remote: string, code: RefusalCode, detail: string) => void
}

const handshakeTimeoutMs = 5000
const unknown: Response = {
  kind: 'failure',
  code: 'internal',
  message: 'this node does not know what it is asked for: it is of another release',
  details: ''
}

const overfull: Response = {
  kind: 'failure',
  code: 'overloaded',
  message: 'earlier responses wait for the peer to take them',
  details: ''
}

/**
 * The answering half of a link, one for each accepted connection. Nothing is handled before the peer has proven that
 * it knows the cluster secret.
 */
export class PeerAcceptor implements ConnectionEvents {
  readonly #options: PeerAcceptorOptions
  readonly #connection: Connection
  readonly #handshake: AcceptorHandshake
  readonly #sender: FrameSender
  readonly #timer: TimerHandle
  readonly #recentIds = new RecentIds()
  #peer: AgreedPeer | null = null
  #inFlight = 0
  #closed = false
  #refused = false

  constructor(connection: Connection, options: PeerAcceptorOptions) {
    this.#options = options
    this.#connection = connection
    this.#handshake = new AcceptorHandshake(options.handshake)
    this.#sender = new FrameSender(connection, options.timers)
    this.#timer = options.timers.set(
      () => connection.close('the handshake took too long'),
      handshakeTimeoutMs
    )
  }

  get channel(): Channel {
    return this.#connection.channel
  }

  /** The node at the other end, once it has proven who it is. */
  get peerId(): string | null {
    return this.#peer?.peer.nodeId ?? null
  }

  /** As `PeerLink.partWithStranger`. */
  partWithStranger(): void {
    if (this.#peer === null) return
    const { cluster } = this.#options.handshake
    if (isLeftBehind(cluster, this.#peer.peer))
      this.#connection.close('this node is of another cluster now')
  }

  onOpen(): void {}

  onMessage(message: Uint8Array): void {
    if (this.#peer === null) this.#shakeHands(message)
    else this.#receiveFrames(this.#peer, message)
  }

  onDrain(): void {
    this.#sender.drained()
  }

  onClose(): void {
    this.#closed = true
    this.#options.timers.clear(this.#timer)
    if (this.#peer !== null) this.#options.onGone(this)
  }

  #shakeHands(message: Uint8Array): void {
    if (this.#refused) return
    const outcome = this.#handshake.receive(message)
    if (outcome.send !== null) this.#connection.send(outcome.send)
    if (outcome.kind === 'ready') {
      this.#options.timers.clear(this.#timer)
      this.#peer = outcome
      this.#connection.trust?.()
      this.#options.onReady(this, outcome.peer)
    } else if (outcome.kind === 'refused') {
      this.#options.onRefused(this.#connection.remote, outcome.code, outcome.detail)
      // A close may overtake what was sent last: who is told of a refusal closes, who tells waits.
      if (outcome.send === null) this.#connection.close(outcome.detail)
      else this.#refused = true
    }
  }

  #receiveFrames(peer: AgreedPeer, message: Uint8Array): void {
    let frames: Frame[]
    try {
      frames = decodeLinkMessage(message, (id) => {
        if (!this.#recentIds.seen(id)) this.#respond(id, unknown)
      })
    } catch (thrown) {
      if (!(thrown instanceof DecodeError)) throw thrown
      this.#connection.close(`what cannot be read: ${thrown.message}`)
      return
    }
    for (const { id, epoch, body } of frames) {
      if (isRequest(body)) this.#handle(peer, id, epoch, body)
    }
  }

  #handle({ peer, version }: AgreedPeer, id: number, epoch: string, request: Request): void {
    if (this.#recentIds.seen(id)) return
    // The other side keeps to its own limit, but gives up and asks again where responses do not get through to it.
    if (this.#inFlight + this.#sender.waitingFrames >= 2 * linkRequestsInFlightMax) {
      this.#connection.close('more requests in flight than the protocol allows')
      return
    }
    if (this.#sender.isOverfull) {
      this.#respond(id, overfull)
      return
    }
    this.#inFlight++
    const connection = this.#connection
    const { channel } = connection
    const origin = { nodeId: peer.nodeId, version, epoch, channel, connection }
    this.#options.handle(request, origin, (response) => {
      this.#inFlight--
      if (!this.#closed) this.#respond(id, response)
    })
  }

  #respond(id: number, body: Response): void {
    this.#sender.send(encodeFrame({ id, epoch: this.#options.epoch(), body }))
  }
}
