import type { Server } from 'node:http'
import type { Socket } from 'node:net'
import { setImmediate as nextTick, setTimeout as sleep } from 'node:timers/promises'
import { abandonedStatus } from '../../gateway/admission-ticket.ts'
import { ConnectionSlot } from '../../gateway/connection-slot.ts'
import type { Gateway } from '../../gateway/gateway.ts'
import { SlicePace } from '../../gateway/sliced-writer.ts'
import { ClientPort, lastRequestsMs } from '../../process/client-port.ts'
import type { Party } from '../../process/party-usage.ts'
import type { TlsEndpoint } from '../../tls/endpoint.ts'
import { screenConnection } from './early-refusal.ts'
import { type HttpConnection, registerConnection } from './http-connection.ts'
import { closingResponse, refuseOverdueRequest } from './malformed-request.ts'
import { type ArrivalLimits, RequestArrival } from './request-arrival.ts'

/** The options with which `node:http` accepts its own connections. */
const socketOptions = { allowHalfOpen: true, noDelay: true }
const pollMs = 20
const headersMsMax = 10_000
const timeoutCheckMsMax = 1000
/** The share of the drain time that may be spent on accepting connections. */
const acceptingShare = 0.2
const httpsOnly = 'this port takes only HTTPS: use a URL that starts with https://'

/**
 * Accepts the connections of HTTP clients, counts them against the limit, secures them, and passes them to an HTTP
 * server that has no port of its own. Unlike with `https.Server`, one port can serve both HTTP and HTTPS.
 * The listener also enforces the time within which a request must arrive.
 */
export class HttpListener {
  /** The port that the processes of the host share, still closed. Null if the node runs alone. */
  readonly sharedPort: ClientPort | null
  readonly #server: Server
  readonly #gateway: Gateway
  readonly #tls: TlsEndpoint | null
  readonly #ownPort: ClientPort
  /** The open TCP sockets, and the TLS sockets above them. */
  readonly #sockets = new Set<Socket>()
  /** The connections that the HTTP server has got, until they close or time out. */
  readonly #served = new Map<Socket, HttpConnection>()
  #timeoutChecks: NodeJS.Timeout | undefined
  #stallChecks: NodeJS.Timeout | undefined

  constructor(
    server: Server,
    gateway: Gateway,
    tls: TlsEndpoint | null,
    sharedAddress: string | null
  ) {
    this.#server = server
    this.#gateway = gateway
    this.#tls = tls
    const { config, log } = gateway.environment
    const portAt = (address: string): ClientPort => {
      const port = new ClientPort({
        address,
        socketOptions,
        queue: gateway.queue,
        accept: (socket) => this.#accept(socket, port === this.#ownPort ? null : port),
        onError: ({ message }) => log.warn({ reason: message }, 'cannot accept an HTTP client')
      })
      return port
    }
    this.#ownPort = portAt(config.node.http)
    this.sharedPort = sharedAddress === null ? null : portAt(sharedAddress)
  }

  /** Resolves with the bound address, which has the actual port. Errors: AnnealError if the address cannot be bound. */
  async listen(): Promise<string> {
    const bound = await this.#ownPort.openAlone('HTTP')
    const requestMs = this.#gateway.environment.config.http.requestTimeoutMs
    const limits = { headersMs: Math.min(headersMsMax, requestMs), requestMs }
    const intervalMs = Math.ceil(Math.min(timeoutCheckMsMax, requestMs / 10))
    this.#timeoutChecks = setInterval(() => this.#refuseOverdue(limits), intervalMs).unref()
    this.#stallChecks = this.#gateway.queue.watchEventLoop()
    return bound
  }

  /**
   * Stops accepting connections, and gives the requests in flight up to `drainMs` to finish. `endStreams` is called when
   * only the responses that never finish by themselves should be left.
   */
  async close(drainMs: number, endStreams: () => Promise<unknown>): Promise<void> {
    const deadlineMs = performance.now() + drainMs
    // Idle connections stay open for now: a client whose request is already on the wire would not learn its outcome.
    await this.#ownPort.close(drainMs * acceptingShare)
    const lastRequestMs = Math.min(performance.now() + lastRequestsMs, deadlineMs)
    await waitWhile(() => this.#sockets.size > 0, lastRequestMs)
    // A busy process may not have read those last requests yet.
    await nextTick()
    // A connection counts as idle once the response is complete, even if the client is still reading it.
    await waitWhile(() => this.#gateway.memory.used > 0, deadlineMs)
    await endStreams()
    clearInterval(this.#timeoutChecks)
    this.#closeIdleConnections()
    await waitWhile(() => this.#sockets.size > 0, deadlineMs)
    for (const socket of this.#sockets) socket.destroy()
    await waitWhile(() => this.#sockets.size > 0, Infinity)
    clearInterval(this.#stallChecks)
  }

  #accept(socket: Socket, sharedPort: ClientPort | null): void {
    this.#track(socket)
    if (!this.#gateway.queue.isDelayed) return this.#admit(socket, sharedPort)
    void screenConnection(this.#gateway, socket).then((isWanted) => {
      if (isWanted && !socket.destroyed) this.#admit(socket, sharedPort)
    })
  }

  #admit(socket: Socket, sharedPort: ClientPort | null): void {
    const slot = ConnectionSlot.take(socket, this.#gateway.connections)
    if (slot === null) {
      socket.destroy()
      return
    }
    const isDraining = () => !this.#ownPort.isOpen || sharedPort?.isOpen === false
    const serve = (ready: Socket) => {
      if (ready !== socket) this.#track(ready)
      const arrival = new RequestArrival(ready, performance.now())
      const connection = {
        slot,
        isShared: sharedPort !== null,
        isDraining,
        arrival,
        pace: new SlicePace(),
        response: null,
        checkedHost: null,
        authorization: null
      }
      registerConnection(ready, connection)
      this.#served.set(ready, connection)
      // This event is the documented way to pass a connection to an HTTP server.
      this.#server.emit('connection', ready)
      // Node.js pauses its parser behind a large write, and TLS would still feed it the next record, which fails the request.
      // With a listener, the records pass through the stream, where they can wait.
      if (ready !== socket) ready.on('data', () => {})
    }
    if (this.#tls === null) return serve(socket)
    const plainReply = closingResponse({ code: 'bad_request', message: httpsOnly })
    this.#tls.accept(socket, serve, {
      plainReply,
      takeTurn: (begin) => this.#queueHandshake(socket, slot.party, begin)
    })
  }

  /** A client that leaves before its handshake has sent no request, but the overload has cost it one. */
  #queueHandshake(socket: Socket, party: Party, begin: () => boolean): void {
    const { queue, metrics, statistics } = this.#gateway
    const countDeparture = () => {
      socket.destroy()
      queue.overload.noteUnserved()
      metrics.recordUnread('other', abandonedStatus)
      if (queue.overload.isPresent) statistics.countShed()
    }
    socket.once('end', countDeparture)
    queue.queueHandshake(party, () => {
      socket.off('end', countDeparture)
      return begin()
    })
  }

  #track(socket: Socket): void {
    this.#sockets.add(socket)
    socket.once('close', () => {
      this.#sockets.delete(socket)
      this.#served.delete(socket)
    })
  }

  #refuseOverdue(limits: ArrivalLimits): void {
    const nowMs = performance.now()
    for (const [socket, { arrival }] of this.#served) {
      if (!arrival.isOverdue(nowMs, limits)) continue
      this.#served.delete(socket)
      refuseOverdueRequest(socket)
    }
  }

  /** Closes the connections that are between two requests, or have sent nothing at all. */
  #closeIdleConnections(): void {
    for (const [socket, { arrival, response }] of this.#served) {
      const isAnswered = response === null || response.writableEnded
      if (isAnswered && !arrival.isArriving()) socket.destroy()
    }
    for (const socket of this.#sockets) if (socket.bytesRead === 0) socket.destroy()
  }
}

async function waitWhile(condition: () => boolean, deadlineMs: number): Promise<void> {
  while (condition() && performance.now() < deadlineMs) await sleep(pollMs)
}
