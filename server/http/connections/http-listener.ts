import type { Server } from 'node:http'
import { createServer, type Socket } from 'node:net'
import { setImmediate as nextTick, setTimeout as sleep } from 'node:timers/promises'
import { ConnectionSlot } from '../../gateway/connection-slot.ts'
import type { Gateway } from '../../gateway/gateway.ts'
import { listenOn } from '../../process/listen.ts'
import { acceptBacklog, SharedPort } from '../../process/shared-port.ts'
import type { TlsEndpoint } from '../../tls/endpoint.ts'
import { registerConnection } from './http-connection.ts'
import { closingResponse } from './malformed-request.ts'

/** The options with which `node:http` accepts its own connections. */
const socketOptions = { allowHalfOpen: true, noDelay: true }
const pollMs = 20
/** How long the drain waits for further requests. A busy client sends its next one within this time. */
const lastRequestsMs = 200
/** The share of the drain time that may be spent on accepting connections. */
const acceptingShare = 0.2
const httpsOnly = 'this port takes only HTTPS: use a URL that starts with https://'

/**
 * Accepts the connections of HTTP clients, counts them against the limit, secures them, and passes them to an HTTP
 * server that has no port of its own. Unlike with `https.Server`, one port can serve both HTTP and HTTPS.
 */
export class HttpListener {
  /** The port that the processes of the host share, still closed. Null if the node runs alone. */
  readonly sharedPort: SharedPort | null
  readonly #server: Server
  readonly #gateway: Gateway
  readonly #tls: TlsEndpoint | null
  readonly #ownPort = createServer(socketOptions, (socket) => this.#accept(socket, null))
  /** The open TCP sockets, and the TLS sockets above them. */
  readonly #sockets = new Set<Socket>()
  #acceptedCount = 0

  constructor(
    server: Server,
    gateway: Gateway,
    tls: TlsEndpoint | null,
    sharedAddress: string | null
  ) {
    this.#server = server
    this.#gateway = gateway
    this.#tls = tls
    this.sharedPort =
      sharedAddress === null
        ? null
        : new SharedPort(sharedAddress, socketOptions, (socket) =>
            this.#accept(socket, this.sharedPort)
          )
  }

  /** Resolves with the bound address, which has the actual port. Errors: AnnealError if the address cannot be bound. */
  async listen(address: string): Promise<string> {
    const bound = await listenOn(this.#ownPort, address, 'HTTP')
    this.#ownPort.on('error', ({ message }) =>
      this.#gateway.environment.log.warn({ reason: message }, 'cannot accept an HTTP client')
    )
    // An HTTP server enforces its request timeouts only after this event.
    this.#server.emit('listening')
    return bound
  }

  /**
   * Stops accepting connections, and gives the requests in flight up to `drainMs` to finish. `endStreams` is called when
   * only the responses that never finish by themselves should be left.
   */
  async close(drainMs: number, endStreams: () => Promise<unknown>): Promise<void> {
    const deadlineMs = performance.now() + drainMs
    await acceptBacklog(() => this.#acceptedCount, performance.now() + drainMs * acceptingShare)
    // Idle connections stay open for now: a client whose request is already on the wire would not learn its outcome.
    const closed = new Promise((resolve) => this.#ownPort.close(resolve))
    const lastRequestMs = Math.min(performance.now() + lastRequestsMs, deadlineMs)
    await waitWhile(() => this.#sockets.size > 0, lastRequestMs)
    // A busy process may not have read those last requests yet.
    await nextTick()
    // Node.js considers a connection idle once the response is complete, even if the client is still reading it.
    await waitWhile(() => this.#gateway.memory.used > 0, deadlineMs)
    await endStreams()
    // This closes the idle connections, but Node.js does not consider a connection idle before its first request.
    this.#server.close()
    for (const socket of this.#sockets) if (socket.bytesRead === 0) socket.destroy()
    await waitWhile(() => this.#sockets.size > 0, deadlineMs)
    for (const socket of this.#sockets) socket.destroy()
    await closed
  }

  #accept(socket: Socket, sharedPort: SharedPort | null): void {
    this.#acceptedCount++
    const slot = ConnectionSlot.take(socket, this.#gateway.connections)
    if (slot === null) {
      socket.destroy()
      return
    }
    this.#track(socket)
    const isDraining = () => !this.#ownPort.listening || sharedPort?.isOpen === false
    const serve = (ready: Socket) => {
      if (ready !== socket) this.#track(ready)
      registerConnection(ready, { slot, isShared: sharedPort !== null, isDraining, response: null })
      this.#server.emit('connection', ready)
    }
    if (this.#tls === null) return serve(socket)
    const plainReply = closingResponse({ code: 'bad_request', message: httpsOnly })
    this.#tls.accept(socket, serve, { plainReply, takeTurn: () => slot.handshakeTurn() })
  }

  #track(socket: Socket): void {
    this.#sockets.add(socket)
    socket.once('close', () => this.#sockets.delete(socket))
  }
}

async function waitWhile(condition: () => boolean, deadlineMs: number): Promise<void> {
  while (condition() && performance.now() < deadlineMs) await sleep(pollMs)
}
