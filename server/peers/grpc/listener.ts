import { createServer, type Server as NetServer, type Socket } from 'node:net'
import type { DescMethod } from '@bufbuild/protobuf'
import { Server, ServerCredentials, type ServerDuplexStream } from '@grpc/grpc-js'
import { noBytes } from '../../../core/bytes.ts'
import { CallError } from '../../../core/errors.ts'
import { messageBytesMax } from '../../../core/limits.ts'
import type { CallHandler, IncomingConnection, Listener } from '../../../core/ports.ts'
import { FairShare, strangers } from '../../process/fair-share.ts'
import { listenOn } from '../../process/listen.ts'
import { connectionsWithin } from '../../process/open-file-limit.ts'
import { systemClock, systemTimers } from '../../process/system-ports.ts'
import type { TlsEndpoint } from '../../tls/endpoint.ts'
import { methods, probeMethod, sessionMethod } from '../requests.ts'
import {
  bindingOf,
  ClosableConnection,
  decodeMetadata,
  GrpcStream,
  handshakeKey,
  handshakeMethod,
  passThrough,
  pathOf,
  statusOf
} from './calls.ts'
import { widenLimits } from './widen-limits.ts'

export interface ListenerOptions {
  /** Null accepts plain text. */
  readonly tls: TlsEndpoint | null
  /** The most connections that the listener accepts. */
  readonly connectionsMax?: number
}

const openFilesShare = 0.2
const connectionsMaxDefault = 4096
/** NAT gateways and load balancers drop a connection after four idle minutes or more. */
const keepaliveMs = 180_000
/** A ping of gRPC may wait behind a whole window of data, at the slowest rate that nodes allow for. */
const keepaliveTimeoutMs = 75_000
/** The time that the last responses have to leave a socket before it is destroyed. */
const closeGraceMs = 1000
/** HTTP/2 keeps a whole read buffer for one unread byte, so flow control alone does not bound a stranger's memory. */
const strangerBytesMax = 4 * messageBytesMax.handshake
const strangerWatchMs = 50

type ServerCall = ServerDuplexStream<Buffer, Uint8Array>

class AcceptedConnection extends ClosableConnection implements IncomingConnection {
  /** Null until the peer is authenticated. */
  handler: CallHandler | null = null
  /** The TCP socket, or the TLS socket once there is one. */
  socket: Socket
  readonly #onAuthenticated: () => void
  /** Takes the dialer's next step. Null unless it is the dialer's turn. */
  #onStep: ((step: Uint8Array) => void) | null = null
  /** The call that has brought the latest step. */
  #unanswered: ServerCall | null = null

  constructor(socket: Socket, onAuthenticated: () => void) {
    super(remoteOf(socket))
    this.socket = socket
    this.#onAuthenticated = onAuthenticated
  }

  get receivedBytes(): number {
    return this.socket.bytesRead
  }

  receive(): Promise<Uint8Array | null> {
    return new Promise((resolve) => {
      this.#onStep = resolve
      void this.closed.then(() => resolve(null))
    })
  }

  async send(message: Uint8Array): Promise<void> {
    this.#unanswered?.write(message)
    this.#unanswered?.end()
    this.#unanswered = null
  }

  serve(handler: CallHandler): void {
    this.handler = handler
    this.#onAuthenticated()
  }

  /** Passes a call of the handshake to `receive`. Returns false if it is not the dialer's turn. */
  takeStep(call: ServerCall): boolean {
    if (this.#onStep === null) return false
    const [step] = call.metadata.get(handshakeKey)
    this.#unanswered = call
    this.#onStep(step instanceof Uint8Array ? step : noBytes)
    this.#onStep = null
    return true
  }

  override close(reason: string): void {
    super.close(reason)
    const { socket } = this
    if (this.handler === null || socket.destroyed) return void socket.destroy()
    // HTTP/2 writes the frames of this tick when it ends.
    setImmediate(() => socket.destroySoon())
    const timer = setTimeout(() => socket.destroy(), closeGraceMs).unref()
    socket.once('close', () => clearTimeout(timer))
  }
}

/**
 * A gRPC server with the methods of all services. It accepts the sockets itself and injects them into the server, so that it can
 * limit and close those of strangers.
 */
export class GrpcListener implements Listener {
  address = ''
  readonly #server = new Server({
    'grpc.max_receive_message_length': messageBytesMax.call,
    // `widenLimits` raises this for a peer.
    'grpc.max_concurrent_streams': 2,
    'grpc.keepalive_time_ms': keepaliveMs,
    'grpc.keepalive_timeout_ms': keepaliveTimeoutMs,
    'grpc.enable_channelz': 0
  })
  readonly #injector = this.#server.createConnectionInjector(ServerCredentials.createInsecure())
  readonly #netServer: NetServer
  /** By remote address and port, as `getPeer` of a call reports them. */
  readonly #connections = new Map<string, AcceptedConnection>()
  /**
   * The sockets whose peer is not authenticated yet. They may take half of the connections. Beyond that, the host that
   * has the most loses its oldest one. Otherwise a host without the secret could take all connections, and no peer could
   * link to this node.
   */
  readonly #strangers: FairShare
  #stopWidening = () => {}

  constructor(accept: (connection: IncomingConnection) => void, options: ListenerOptions) {
    for (const method of [handshakeMethod, ...Object.values(methods), sessionMethod, probeMethod]) {
      // grpc-js reads the request of a unary method before it calls the handler, but reads a stream only on demand.
      const admit = (call: ServerCall) => this.#admit(method, call)
      this.#server.register(pathOf(method), admit, passThrough, passThrough, 'bidi')
    }
    this.#netServer = createServer({ noDelay: true }, (socket) => {
      const connection = this.#track(socket)
      const open = (ready: Socket) => {
        if (ready.destroyed) return
        connection.socket = ready.on('error', () => {})
        connection.binding = bindingOf(ready)
        accept(connection)
        this.#injector.injectConnection(ready)
      }
      if (options.tls === null) open(socket)
      else options.tls.accept(socket, open)
    })
    const { connectionsMax = connectionsMaxDefault } = options
    this.#netServer.maxConnections = connectionsWithin(openFilesShare, connectionsMax)
    const limit = Math.ceil(this.#netServer.maxConnections / 2)
    const rules = { limit, reserve: 0, patienceMs: 0, ownPatienceMs: 0 }
    this.#strangers = new FairShare(rules, systemClock, systemTimers)
  }

  /** Errors: `bad_parameter` if the address is malformed, in use, or not local. */
  async listen(address: string): Promise<void> {
    // A later error is a failed accept, such as EMFILE. It costs only that connection, and is ignored.
    this.#netServer.on('error', () => {})
    this.address = await listenOn(this.#netServer, address, 'peers')
    this.#stopWidening = widenLimits((socket) =>
      Boolean(this.#connections.get(remoteOf(socket))?.handler)
    )
  }

  async close(): Promise<void> {
    const stopped = new Promise<void>((resolve) => this.#netServer.close(() => resolve()))
    for (const connection of this.#connections.values()) connection.close('the listener was closed')
    await stopped
    this.#server.forceShutdown()
    this.#stopWidening()
  }

  #track(socket: Socket): AcceptedConnection {
    const place = this.#strangers.hold({ group: strangers, address: socket.remoteAddress ?? '' })
    const watch = setInterval(() => {
      if (connection.socket.bytesRead > strangerBytesMax) socket.destroy()
    }, strangerWatchMs)
    const endStranger = () => {
      clearInterval(watch)
      place.release()
    }
    const connection = new AcceptedConnection(socket, endStranger)
    const { remote } = connection
    // Calls are matched with their connection by this name. A host with several addresses can get it twice.
    const isNew = !this.#connections.has(remote)
    if (isNew) this.#connections.set(remote, connection)
    if (isNew && place.tryGrow(1)) place.waitForClient(() => socket.destroy())
    else socket.destroy()
    socket.once('close', () => {
      if (isNew) this.#connections.delete(remote)
      endStranger()
      connection.close('the peer has closed the connection')
    })
    return connection
  }

  /** Every call begins here. A stranger may only take its turn in the handshake, and none of its messages is read. */
  #admit(method: DescMethod, call: ServerCall): void {
    const connection = this.#connections.get(call.getPeer())
    if (connection === undefined || connection.isClosed)
      call.emit('error', statusOf(new CallError('lost', 'the connection is closed')))
    else if (method === handshakeMethod) {
      if (!connection.takeStep(call)) connection.close('a step of the handshake is out of turn')
    } else if (connection.handler === null) connection.close('a stranger has called a method')
    else void serveCall(connection.handler, method, call)
  }
}

async function serveCall(handler: CallHandler, method: DescMethod, call: ServerCall) {
  const stream = new GrpcStream(call, 'server')
  const metadata = decodeMetadata(call.metadata)
  const end = () => stream.end(new CallError('lost', 'the call has ended'))
  // grpc-js emits this event when a call has ended in any way.
  call.once('cancelled', end)
  try {
    if (method.methodKind === 'unary') {
      const request = await stream.receive()
      if (request === null) throw new CallError('bad_request', 'the request is missing')
      void stream.send(await handler.answer(method, request, metadata))
    } else await handler.serve(method, stream, metadata)
    call.end()
  } catch (thrown) {
    // grpc-js turns an emitted error into the status of the call.
    call.emit('error', statusOf(thrown))
  }
  end()
}

function remoteOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress}:${remotePort}`
}
