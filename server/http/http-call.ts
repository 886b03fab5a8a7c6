import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http'
import type { FastifyRequest } from 'fastify'
import { totalLength } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { redact, redacted } from '../../core/redaction.ts'
import { type Caller, overloaded, Ticket } from '../gateway/admission-ticket.ts'
import type { Credential } from '../gateway/credential.ts'
import type { GatewayOperation } from '../gateway/request-treatments.ts'
import { SlicedWriter } from '../gateway/sliced-writer.ts'
import { costOfBytes } from '../gateway/token-rates.ts'
import type { Hold } from '../process/fair-share.ts'
import type { WatchClient } from '../watch/watch-client.ts'
import { verifyChecksums } from './body-checksums.ts'
import { connectionOf, credentialOn, type HttpConnection } from './connections/http-connection.ts'
import { receiveBody } from './connections/request-body.ts'
import { isServedUnderAnyName } from './cross-origin-checks.ts'
import type { HttpContext } from './http-context.ts'

/** A response of this size or more counts against the memory limit. The connection limit bounds the smaller ones. */
export const largeBodyBytes = 16 * 1024
/**
 * The longest path in an audit line. The log limits only the number of lines, so a client must not choose their length.
 */
const pathCharactersMax = 256
/**
 * How much of a path is searched for secrets. It is more than an audit line shows, because a secret that is cut off would
 * not be recognised.
 */
const redactedCharactersMax = 16 * pathCharactersMax
/** Matches the name of a token in a path if it is so long that it may be a root token, sent there by mistake. */
const longTokenName = /(?<=^\/admin\/tokens\/).{16,}/

type RoutedRequest = Pick<FastifyRequest, 'id' | 'routeOptions' | 'params'>

/** One HTTP request and its response. It is the `Caller` for the gateway, and counts the memory of both bodies. */
export class HttpCall implements Caller, WatchClient {
  readonly id: string
  readonly request: IncomingMessage
  readonly response: ServerResponse
  readonly address: string
  readonly credential: Credential | null
  readonly ticket: Ticket
  readonly http: HttpContext
  readonly timeoutMs: number | undefined
  heldBackMs = 0
  readonly #routed: RoutedRequest
  readonly #connection: HttpConnection
  /** The memory of the request's body, from `readBody` until the response is built. */
  #bodyHold: Hold | null = null
  /** The memory of a large response, until the client has read it. */
  #responseHold: Hold | null = null
  #isMinority = false

  constructor(
    http: HttpContext,
    routed: RoutedRequest,
    response: ServerResponse,
    operation: GatewayOperation,
    timeoutMs?: number
  ) {
    const request = response.req
    this.id = routed.id
    this.#routed = routed
    this.request = request
    this.response = response
    this.http = http
    this.timeoutMs = timeoutMs
    this.#connection = connectionOf(request.socket)
    this.address = this.#connection.slot.party.address
    this.credential = credentialOn(this.#connection, request.headers.authorization)
    this.ticket = new Ticket(http.gateway, this, operation)
    this.#connection.slot.assignTo(this.ticket.party)
  }

  get isConnected(): boolean {
    return this.request.socket.writable
  }

  /** Node.js pauses a socket while the body of a pipelined request waits. */
  get isPaused(): boolean {
    return this.request.socket.isPaused()
  }

  get traceparent(): string | undefined {
    return this.request.headers['traceparent']?.toString()
  }

  /**
   * Describes the request for the log. A key may be a secret, such as a session id. So the path is built from the route and
   * its other parameters, and is null if no route matches.
   */
  describe(): { requestId: string; method: string | undefined; path: string | null } {
    const { method } = this.request
    const { routeOptions, params } = this.#routed
    const given = routeOptions.url?.replace(/:(?!key\b)(\w+)/g, (_, name) => Object(params)[name])
    if (given === undefined) return { requestId: this.id, method, path: null }
    const whole = redact(given.slice(0, redactedCharactersMax).replace(longTokenName, redacted))
    const path =
      whole.length > pathCharactersMax ? `${whole.slice(0, pathCharactersMax)}...` : whole
    return { requestId: this.id, method, path }
  }

  /** Refuses a request whose `Host` header a web site could own. Errors: `forbidden`. */
  checkHost(): void {
    const { host = '' } = this.request.headers
    if (host === this.#connection.checkedHost) return
    if (isServedUnderAnyName(this.request, this.http.environment.config.http.auth)) return
    this.http.checkHost(host)
    this.#connection.checkedHost = host
  }

  /** Admits the request as `Ticket.start` does, and protects its connection from being displaced. */
  start(bodyBytes: number, parts: number | null = null): Promise<void> {
    this.#connection.slot.waitForNode()
    this.ticket.addCost(costOfBytes(bodyBytes))
    this.ticket.noteBytes(bodyBytes)
    return this.ticket.start(bodyBytes, parts)
  }

  /** Lets a new connection displace this one, as if it were idle. Otherwise clients that watch keys could take up all connections. */
  becomeIdle(): void {
    this.#connection.slot.waitForClient()
  }

  /** Authenticates a long request again. Errors: as `Ticket.checkToken`. */
  checkAccess(): void {
    this.ticket.checkToken()
  }

  /** Calls the listener when the response has ended or the client has disconnected. */
  onGone(listener: () => void): void {
    if (this.request.socket.destroyed) listener()
    else this.response.once('close', listener)
  }

  /**
   * Reads the body and counts it as it arrives, until `finish`. While memory is short, the upload pauses.
   *
   * Errors: as `receiveBody`.
   */
  async readBody(bytesMax: number): Promise<Buffer> {
    this.#bodyHold = this.ticket.memory.part()
    // `refuseUnusedBodies` may have read and verified the body already.
    const wasRead = this.request.readableEnded
    const body = await receiveBody(this.http.gateway, this, this.#bodyHold, bytesMax)
    if (!wasRead) verifyChecksums(this.request, body)
    return body
  }

  /** Counts a large response before it is built, until the client has read it. Errors: `overloaded`. */
  holdResponse(bytes: number): void {
    if (bytes < largeBodyBytes) return
    this.#bodyHold?.release()
    this.growResponse(bytes)
  }

  /**
   * Counts one more part of a response. Only its first part may exceed the limit.
   *
   * Errors: `overloaded` if there is no room, or if the client has disconnected.
   */
  growResponse(bytes: number): void {
    const hold = this.#ensureResponseHold()
    if (hold === null) throw new AnnealError('overloaded', 'the client has disconnected')
    if (bytes === 0) return
    const { rules, used } = this.http.gateway.memory
    const isTooLong = hold.amount > 0 && hold.amount + bytes > rules.limit
    if (isTooLong || !hold.tryKeep(bytes)) throw overloaded(`requests hold ${used} bytes`)
  }

  /**
   * Counts a response that is already built, and so cannot be refused. If memory is short, it evicts stalled transfers, and
   * then exceeds the limit if it must.
   */
  countResponse(bytes: number): void {
    const hold = bytes < largeBodyBytes ? null : this.#ensureResponseHold()
    if (hold === null || bytes <= hold.amount) return
    if (!hold.tryGrow(bytes - hold.amount)) hold.resize(bytes)
  }

  get isMinority(): boolean {
    return this.#isMinority
  }

  /** Marks the response as one that had no majority. An error has the mark too, because a condition may have failed on old data. */
  markMinority(): void {
    if (!this.#isMinority) this.http.gateway.statistics.countMinority()
    this.#isMinority = true
  }

  /** Returns the headers that every response has, unless its route sets them. */
  commonHeaders(): Record<string, string> {
    const { nodeId } = this.http.environment
    const headers: Record<string, string> = { 'request-id': this.id, 'x-coordinator': nodeId }
    const theirs = this.request.headers['x-ring-version']
    if (theirs !== undefined) {
      const version = this.http.ringVersion()
      if (version !== theirs) headers['x-ring-version'] = version
    }
    if (this.#isMinority) headers['x-minority'] = 'true'
    if (this.#connection.isDraining()) headers['connection'] = 'close'
    return headers
  }

  /** Begins a response that Fastify does not send. Errors: throws before anything is sent if a header is invalid. */
  writeHead(status: number, headers: OutgoingHttpHeaders): void {
    this.response.writeHead(status, { ...this.commonHeaders(), ...headers })
    this.finish(status)
  }

  /** Sends the body after `writeHead`. The response keeps its memory as long as the client makes progress. */
  writeBody(parts: readonly Buffer[]): void {
    const { request, response } = this
    this.ticket.addCost(costOfBytes(totalLength(parts)))
    if (request.method === 'HEAD') {
      response.end()
      return
    }
    const onProgress = (bytes: number) => this.#responseHold?.noteProgress(bytes)
    new SlicedWriter(response, onProgress, this.#connection.pace).write(parts, () => response.end())
  }

  /** Ends the work on the request when its response begins. From then on, the node waits for the client. */
  finish(status: number): void {
    this.#bodyHold?.release()
    this.ticket.finish(status)
    this.#connection.slot.waitForClient()
    this.#responseHold?.waitForClient(() => this.request.socket.destroy())
  }

  /** Returns the hold of the response, and creates it on first use. Returns null after a disconnect, because no `close` event would release it. */
  #ensureResponseHold(): Hold | null {
    if (this.request.socket.destroyed) return null
    if (this.#responseHold !== null) return this.#responseHold
    const hold = this.ticket.memory.part()
    this.response.once('close', () => hold.release())
    this.#responseHold = hold
    return hold
  }
}
