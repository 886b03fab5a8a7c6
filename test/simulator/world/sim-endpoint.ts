import type { DescMethod } from '@bufbuild/protobuf'
import { CallError } from '../../../core/errors.ts'
import { messageBytesMax } from '../../../core/limits.ts'
import type {
  CallHandler,
  CallOptions,
  IncomingConnection,
  OutgoingConnection,
  OutgoingStream
} from '../../../core/ports.ts'
import { type CallSide, Inbox, SimStream } from './sim-stream.ts'
import type { Packet, SimWire } from './sim-wire.ts'
import type { VirtualTime } from './virtual-time.ts'

/** One node process on the network. It receives no events after a crash. */
export interface SimHost {
  readonly name: string
  isAlive: boolean
  /** Events deferred during a pause. */
  readonly deferred: (() => void)[]
}

/** The call to which a message belongs, and the side that has sent it. */
export interface MessageOrigin {
  readonly method: DescMethod
  readonly sender: 'client' | 'server'
}

/** The part of the network that an endpoint uses. */
export interface EndpointNetwork {
  readonly time: VirtualTime
  /** The most bytes of one stream that its receiver has not read. */
  readonly sendWindowBytes: number
  /** Adds an event to the trace. */
  note(what: string, endpoint: SimEndpoint, bytes?: Uint8Array): void
  /** Draws how many of `count` packets in flight arrive after their sender has closed. */
  survivors(count: number): number
  /** Decides whether a message that has reached its receiver is delivered, or lost. */
  delivers(receiver: SimEndpoint, bytes: Uint8Array, about: MessageOrigin | null): boolean
  isPaused(nodeName: string): boolean
  finished(endpoint: SimEndpoint): void
}

/** One end of a simulated connection. It treats calls as gRPC does, with deadlines, cancellation and flow control. */
export class SimEndpoint implements IncomingConnection, OutgoingConnection {
  readonly name: string
  readonly host: SimHost
  readonly remote: string
  readonly closed: Promise<string>
  isClosed = false
  /** Counts packets, because a simulated message arrives as a whole. */
  receivedBytes = 0
  /** The simulated network has no TLS. */
  readonly binding = Buffer.alloc(0)
  readonly #network: EndpointNetwork
  readonly #outgoing: SimWire
  readonly #closed = Promise.withResolvers<string>()
  readonly #handshake = new Inbox()
  readonly #streams = new Set<SimStream>()
  #peer: SimEndpoint | null = null
  #handler: CallHandler | null = null

  constructor(
    network: EndpointNetwork,
    outgoing: SimWire,
    about: { name: string; host: SimHost; remote: string }
  ) {
    this.#network = network
    this.#outgoing = outgoing
    this.name = about.name
    this.host = about.host
    this.remote = about.remote
    this.closed = this.#closed.promise
  }

  join(peer: SimEndpoint): void {
    this.#peer = peer
    peer.#peer = this
  }

  async send(message: Uint8Array): Promise<void> {
    if (!this.#isUsable) return
    this.#network.note('send', this, message)
    // Copy, because real processes share no memory.
    this.#outgoing.send({ kind: 'message', bytes: Buffer.from(message) })
  }

  receive(): Promise<Uint8Array | null> {
    return this.#handshake.next()
  }

  serve(handler: CallHandler): void {
    this.#handler = handler
  }

  async call(method: DescMethod, request: Uint8Array, options: CallOptions): Promise<Uint8Array> {
    const stream = this.open(method, options)
    void stream.send(request)
    const response = await stream.receive()
    if (response === null) throw new CallError('lost', 'no response')
    return response
  }

  open(method: DescMethod, options: CallOptions): OutgoingStream {
    const { time, sendWindowBytes } = this.#network
    const client = this.#createStream({ method, sender: 'server' })
    const peer = this.#peer
    if (peer === null || this.isClosed) {
      client.end(new CallError('lost', 'the connection is closed'))
      return client
    }
    const server = peer.#createStream({ method, sender: 'client' })
    SimStream.pair(client, server, sendWindowBytes)
    this.#streams.add(client)
    this.#transmit(() => peer.#begin(method, server, options))
    if (options.timeoutMs < Infinity) {
      const expire = () => client.abort(new CallError('deadline', 'the deadline has passed'))
      const timer = time.schedule(() => this.#tell(expire), options.timeoutMs)
      void client.ended.then(() => time.cancel(timer))
    }
    return client
  }

  close(reason: string): void {
    if (!this.#isUsable) return
    this.#outgoing.keepFirst(this.#network.survivors(this.#outgoing.length))
    this.#outgoing.send({ kind: 'close', reason: 'the peer has closed the connection' })
    this.finish(reason)
  }

  /** Closes without notifying the peer. */
  finish(reason: string): void {
    if (this.isClosed) return
    this.isClosed = true
    this.#network.note(`close ${reason}`, this)
    const tell = () => {
      this.#handshake.end(null)
      this.#closed.resolve(reason)
      for (const stream of this.#streams) stream.end(new CallError('lost', reason))
    }
    this.#network.time.schedule(() => this.#tell(tell), 0)
    this.#network.finished(this)
  }

  /** Handles a host crash: packets in flight may be lost, and the peer gets a reset after the delay. */
  reset(delayMs: number): void {
    this.#outgoing.keepFirst(this.#network.survivors(this.#outgoing.length))
    this.#outgoing.send({ kind: 'close', reason: 'the connection was reset' }, delayMs)
    this.finish('crashed')
  }

  arrive(packet: Packet): void {
    if (!this.#isUsable) return
    this.receivedBytes++
    switch (packet.kind) {
      case 'refused':
        return this.finish('the connection was refused')
      case 'message':
        if (this.#network.delivers(this, packet.bytes, null)) this.#handshake.push(packet.bytes)
        else this.close('a message of the handshake was lost')
        return
      case 'frame':
        return packet.arrive()
      case 'close':
        return this.finish(packet.reason)
    }
  }

  get #isUsable(): boolean {
    return !this.isClosed && this.host.isAlive
  }

  /** Creates this end's side of a call. `incoming` describes the messages that it gets. */
  #createStream(incoming: MessageOrigin): SimStream {
    const side: CallSide = {
      bytesMax: messageBytesMax.call,
      transmit: (arrive, bytes) => {
        if (bytes !== undefined && this.#isUsable) this.#network.note('send', this, bytes)
        this.#transmit(arrive)
      },
      delivers: (bytes) => this.#network.delivers(this, bytes, incoming),
      onEnded: () => this.#streams.delete(stream)
    }
    const stream = new SimStream(side)
    return stream
  }

  #transmit(arrive: () => void): void {
    if (this.#isUsable) this.#outgoing.send({ kind: 'frame', arrive })
  }

  /** Runs the handler of a call that has arrived. */
  #begin(method: DescMethod, stream: SimStream, { epoch, traceparent }: CallOptions): void {
    const handler = this.#handler
    if (handler === null) return this.close('a call has arrived before the handshake has ended')
    this.#streams.add(stream)
    const run = async () => {
      if (method.methodKind !== 'unary')
        return handler.serve(method, stream, { epoch, traceparent })
      const request = await stream.receive()
      if (request !== null)
        void stream.send(await handler.answer(method, request, { epoch, traceparent }))
    }
    run().then(
      () => stream.conclude(null),
      (thrown: unknown) => {
        // gRPC would answer any other error with a status too, but a node must throw none.
        if (!(thrown instanceof CallError)) throw thrown
        stream.conclude(thrown)
      }
    )
  }

  /** Delivers an event now, or after the host's pause. */
  #tell(what: () => void): void {
    if (!this.host.isAlive) return
    if (this.#network.isPaused(this.host.name)) this.host.deferred.push(() => this.#tell(what))
    else what()
  }
}
