import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { IncomingHttpHeaders, ServerHttp2Stream } from 'node:http2'
import { createServer, type Server as NetServer, type Socket } from 'node:net'
import { Metadata, Server, ServerCredentials, type ServerDuplexStream, status } from '@grpc/grpc-js'
import type { AcceptConnection, Channel, Listener } from '../../../core/ports.ts'
import { FairShare, type Hold, strangers } from '../../process/fair-share.ts'
import { listenOn } from '../../process/listen.ts'
import { connectionsWithin } from '../../process/open-file-limit.ts'
import { systemClock, systemTimers } from '../../process/system-ports.ts'
import { GrpcConnection } from './connection.ts'
import {
  channelHeader,
  commonGrpcOptions,
  connectTimeoutMsDefault,
  exchangePath,
  type GrpcTransportOptions,
  passThrough,
  receiveWindowBytes
} from './options.ts'

type AcceptedStream = ServerDuplexStream<Uint8Array, Uint8Array>

interface Http2StreamEvent {
  readonly stream: ServerHttp2Stream
  readonly headers: IncomingHttpHeaders
}

interface AcceptedSocket {
  /** The TCP socket, and after a TLS handshake the socket above it. */
  socket: Socket
  /** Drops the socket unless a stream is opened on it in time. */
  readonly idleTimer: NodeJS.Timeout
  connection: GrpcConnection | null
  /** The latest HTTP/2 stream on this socket, as Node.js has published it. */
  http2: Http2StreamEvent | null
  /** The socket's place among the strangers, until its peer is authenticated. */
  readonly place: Hold
}

/** Node.js publishes every incoming HTTP/2 stream on this diagnostics channel, before grpc-js sees it. */
const streamCreated = 'http2.server.stream.created'

/** The time that a peer has to read the close reason before its socket is destroyed. */
const closeGraceMs = 1000
const openFilesShare = 0.2
const connectionsMax = 4096

/**
 * A gRPC server with one method. It accepts the sockets itself, so that it can report why a bind failed, drop idle
 * connections, and free every socket on close.
 */
export class GrpcListener implements Listener {
  readonly #acceptor: AcceptConnection
  readonly #options: GrpcTransportOptions
  readonly #server: Server
  readonly #netServer: NetServer
  /** By remote address and port, as `getPeer` reports them. */
  readonly #sockets = new Map<string, AcceptedSocket>()
  /**
   * The sockets whose peer is not authenticated yet. They may take half of the connections. Beyond that, the host that
   * has the most loses its oldest one. Otherwise a host without the secret could take all connections, and no peer could
   * link to this node.
   */
  readonly #strangers: FairShare
  address = ''
  #isClosing = false

  constructor(acceptor: AcceptConnection, options: GrpcTransportOptions) {
    this.#acceptor = acceptor
    this.#options = options
    this.#server = new Server({ ...commonGrpcOptions(options), 'grpc.max_concurrent_streams': 1 })
    const accept = (stream: AcceptedStream) => this.#accept(stream)
    this.#server.register(exchangePath, accept, passThrough, passThrough, 'bidi')
    const injector = this.#server.createConnectionInjector(ServerCredentials.createInsecure())
    this.#netServer = createServer({ noDelay: true }, (socket) => {
      const accepted = this.#track(socket)
      const serve = (ready: Socket) => {
        accepted.socket = ready
        injector.injectConnection(ready)
      }
      if (options.tls) options.tls.accept(socket, serve)
      else serve(socket)
    })
    this.#netServer.maxConnections = connectionsWithin(
      openFilesShare,
      options.connectionsMax ?? connectionsMax
    )
    const limit = Math.ceil(this.#netServer.maxConnections / 2)
    const rules = { limit, reserve: 0, patienceMs: 0, ownPatienceMs: 0 }
    this.#strangers = new FairShare(rules, systemClock, systemTimers)
  }

  /** Errors: `bad_parameter` if the address is malformed, in use, or not local. */
  async listen(address: string): Promise<void> {
    // A later error is a failed accept, such as EMFILE. It costs only that connection, and is ignored.
    this.#netServer.on('error', () => {})
    this.address = await listenOn(this.#netServer, address, 'peers')
    subscribe(streamCreated, this.#noteHttp2Stream)
  }

  async close(): Promise<void> {
    const stopped = new Promise<void>((resolve) => this.#netServer.close(() => resolve()))
    this.#isClosing = true
    for (const { socket, connection } of this.#sockets.values()) {
      if (connection === null) socket.destroy()
      else connection.close('the listener was closed')
    }
    await stopped
    this.#server.forceShutdown()
    unsubscribe(streamCreated, this.#noteHttp2Stream)
  }

  #track(socket: Socket): AcceptedSocket {
    const key = remoteOf(socket)
    const timeoutMs = this.#options.connectTimeoutMs ?? connectTimeoutMsDefault
    const idleTimer = setTimeout(() => accepted.socket.destroy(), timeoutMs).unref()
    const place = this.#strangers.hold({ group: strangers, address: socket.remoteAddress ?? '' })
    const accepted: AcceptedSocket = { socket, idleTimer, connection: null, http2: null, place }
    this.#sockets.set(key, accepted)
    if (place.tryGrow(1)) place.waitForClient(() => accepted.socket.destroy())
    else socket.destroy()
    socket.once('close', () => {
      clearTimeout(idleTimer)
      this.#sockets.delete(key)
      place.release()
    })
    return accepted
  }

  /** The server of grpc-js has no option for its receive window and none against compression. Both need the HTTP/2 stream. */
  readonly #noteHttp2Stream = (message: unknown) => {
    const event = message as Http2StreamEvent
    const socket = event.stream.session?.socket
    const accepted = socket && this.#sockets.get(remoteOf(socket))
    if (accepted !== undefined) accepted.http2 = event
  }

  #accept(stream: AcceptedStream): void {
    const remote = stream.getPeer()
    const accepted = this.#sockets.get(remote)
    const [channel] = stream.metadata.get(channelHeader)
    if (accepted === undefined || accepted.connection !== null || this.#isClosing) {
      endStream(stream, status.UNAVAILABLE, 'this connection takes no further stream')
    } else if (channel !== 'small' && channel !== 'bulk') {
      endStream(stream, status.INVALID_ARGUMENT, `${channelHeader} must be small or bulk`)
    } else if ((accepted.http2?.headers['grpc-encoding'] ?? 'identity') !== 'identity') {
      // No node compresses this way, and one packet of such messages could inflate to a thousand times its size.
      endStream(stream, status.UNIMPLEMENTED, 'gRPC compression is not supported')
    } else {
      clearTimeout(accepted.idleTimer)
      accepted.connection = this.#connect(stream, accepted, channel)
    }
  }

  #connect(stream: AcceptedStream, accepted: AcceptedSocket, channel: Channel): GrpcConnection {
    const { socket } = accepted
    const connection = new GrpcConnection({
      keepaliveMs: this.#options.keepaliveMs,
      messageBytesMax: this.#options.messageBytesMax,
      channel,
      remote: stream.getPeer(),
      hangUp: (reason) => {
        endStream(stream, status.UNAVAILABLE, `closed by the other side: ${reason}`)
        const graceTimer = setTimeout(() => socket.destroy(), closeGraceMs).unref()
        socket.once('close', () => clearTimeout(graceTimer))
      },
      onTrust: () => accepted.place.release()
    })
    connection.events = this.#acceptor(connection)
    if (connection.isClosed) return connection
    const session = accepted.http2?.stream.session
    if (session !== undefined && !session.destroyed) {
      session.settings({ initialWindowSize: receiveWindowBytes })
      session.setLocalWindowSize(receiveWindowBytes)
    }
    // The headers signal to the dialer that the stream is accepted.
    stream.sendMetadata(new Metadata())
    stream.on('data', (message: Uint8Array) => connection.received(message))
    stream.once('end', () => connection.close('ended by the other side'))
    stream.once('cancelled', () => connection.close('closed by the other side, or lost'))
    connection.opened(stream)
    return connection
  }
}

function remoteOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress}:${remotePort}`
}

const reasonCharsMax = 256

// grpc-js turns an emitted error into the stream's status.
function endStream(stream: AcceptedStream, code: status, reason: string): void {
  const details = reason.slice(0, reasonCharsMax).toWellFormed()
  stream.emit('error', Object.assign(new Error(details), { code, details }))
}
