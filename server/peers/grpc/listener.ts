import { createServer, type Server as NetServer, type Socket } from 'node:net'
import type { DescMethod } from '@bufbuild/protobuf'
import {
  type handleBidiStreamingCall,
  type handleUnaryCall,
  Server,
  ServerCredentials
} from '@grpc/grpc-js'
import { CallError } from '../../../core/errors.ts'
import { linkRequestsInFlightMax, messageBytesMax } from '../../../core/limits.ts'
import type { CallHandler, IncomingConnection, Listener } from '../../../core/ports.ts'
import { FairShare, strangers } from '../../process/fair-share.ts'
import { listenOn } from '../../process/listen.ts'
import { connectionsWithin } from '../../process/open-file-limit.ts'
import { systemClock, systemTimers } from '../../process/system-ports.ts'
import type { TlsEndpoint } from '../../tls/endpoint.ts'
import { methods, sessionMethod } from '../requests.ts'
import {
  decodeMetadata,
  GrpcStream,
  keepaliveTimeoutMs,
  passThrough,
  pathOf,
  statusOf
} from './calls.ts'
import { widenReceiveWindows } from './receive-window.ts'
import { SocketConnection } from './socket-connection.ts'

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

class AcceptedConnection extends SocketConnection implements IncomingConnection {
  /** Null until the peer is authenticated. */
  handler: CallHandler | null = null
  readonly #onAuthenticated: (socket: Socket) => void

  constructor(remote: string, onAuthenticated: (socket: Socket) => void) {
    super(remote)
    this.#onAuthenticated = onAuthenticated
  }

  open(socket: Socket): void {
    this.attach(socket)
  }

  serve(handler: CallHandler): void {
    const socket = this.detach()
    if (socket === null) return
    this.handler = handler
    this.#onAuthenticated(socket)
  }
}

/**
 * A gRPC server with the methods of all services. It accepts the sockets itself, and injects a socket into the server only
 * after the handshake. A stranger therefore never reaches HTTP/2.
 */
export class GrpcListener implements Listener {
  address = ''
  readonly #server = new Server({
    'grpc.max_receive_message_length': messageBytesMax.call,
    'grpc.max_concurrent_streams': 2 * linkRequestsInFlightMax,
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
    for (const method of [...Object.values(methods), sessionMethod]) this.#register(method)
    this.#netServer = createServer({ noDelay: true }, (socket) => {
      const connection = this.#track(socket)
      const open = (ready: Socket) => {
        connection.open(ready)
        accept(connection)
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
    this.#stopWidening = widenReceiveWindows((socket) => this.#connections.has(remoteOf(socket)))
  }

  async close(): Promise<void> {
    const stopped = new Promise<void>((resolve) => this.#netServer.close(() => resolve()))
    for (const connection of this.#connections.values()) connection.close('the listener was closed')
    await stopped
    this.#server.forceShutdown()
    this.#stopWidening()
  }

  #track(socket: Socket): AcceptedConnection {
    const remote = remoteOf(socket)
    const place = this.#strangers.hold({ group: strangers, address: socket.remoteAddress ?? '' })
    const connection = new AcceptedConnection(remote, (authenticated) => {
      place.release()
      this.#injector.injectConnection(authenticated)
    })
    // Calls are matched with their connection by this name. A host with several addresses can get it twice.
    const isNew = !this.#connections.has(remote)
    if (isNew) this.#connections.set(remote, connection)
    if (isNew && place.tryGrow(1)) place.waitForClient(() => socket.destroy())
    else socket.destroy()
    socket.once('close', () => {
      if (isNew) this.#connections.delete(remote)
      place.release()
      connection.close('the peer has closed the connection')
    })
    void connection.closed.then(() => {
      if (connection.handler === null) socket.destroy()
    })
    return connection
  }

  #register(method: DescMethod): void {
    const answer: handleUnaryCall<Buffer, Uint8Array> = (call, respond) => {
      this.#handlerOf(call.getPeer())
        .then((handler) => handler.answer(method, call.request, decodeMetadata(call.metadata)))
        .then(
          (response) => respond(null, response),
          (thrown) => respond(statusOf(thrown))
        )
    }
    const serve: handleBidiStreamingCall<Buffer, Uint8Array> = (call) => {
      const stream = new GrpcStream(call, 'server')
      // grpc-js emits this event when a call has ended in any way.
      call.once('cancelled', () => stream.end(new CallError('lost', 'the call has ended')))
      this.#handlerOf(call.getPeer())
        .then((handler) => handler.serve(method, stream, decodeMetadata(call.metadata)))
        .then(
          () => call.end(),
          // grpc-js turns an emitted error into the status of the call.
          (thrown) => call.emit('error', statusOf(thrown))
        )
        .finally(() => stream.end(new CallError('lost', 'the call has ended')))
    }
    const path = pathOf(method)
    if (method.methodKind === 'unary')
      this.#server.register(path, answer, passThrough, passThrough, 'unary')
    else this.#server.register(path, serve, passThrough, passThrough, 'bidi')
  }

  async #handlerOf(remote: string): Promise<CallHandler> {
    const connection = this.#connections.get(remote)
    if (connection?.handler && !connection.isClosed) return connection.handler
    throw new CallError('lost', 'the connection is closed')
  }
}

function remoteOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress}:${remotePort}`
}
