import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http'
import { AnnealError } from '../../core/errors.ts'
import { redact, redacted } from '../../core/redaction.ts'
import { type Caller, overloaded, Ticket } from '../gateway/admission-ticket.ts'
import { type Credential, credentialOf } from '../gateway/credential.ts'
import type { GatewayOperation } from '../gateway/request-treatments.ts'
import { SlicedWriter } from '../gateway/sliced-writer.ts'
import type { Hold } from '../process/fair-share.ts'
import type { WatchClient } from '../watch/watch-client.ts'
import { clientRingOf } from './client-ring.ts'
import { connectionOf, type HttpConnection } from './connections/http-connection.ts'
import { receiveBody } from './connections/request-body.ts'
import type { HttpContext } from './http-context.ts'

/** A response of this size or more counts against the memory limit. The connection limit bounds the smaller ones. */
export const largeBodyBytes = 16 * 1024
/**
 * The longest path in an audit line. The log limits only the number of lines, so a client must not choose their length.
 */
const pathCharactersMax = 256
/** A name that is long enough to be a mistyped root token. */
const longTokenName = /(?<=^\/admin\/tokens\/).{16,}/

/** One HTTP request and its response: the gateway's `Caller`, and the memory that its bodies hold. */
export class HttpCall implements Caller, WatchClient {
  readonly id: string
  readonly request: IncomingMessage
  readonly response: ServerResponse
  readonly address: string
  readonly credential: Credential | null
  readonly ticket: Ticket
  readonly http: HttpContext
  readonly #connection: HttpConnection
  #body: Hold | null = null
  #answer: Hold | null = null

  constructor(
    http: HttpContext,
    id: string,
    response: ServerResponse,
    operation: GatewayOperation
  ) {
    const request = response.req
    this.id = id
    this.request = request
    this.response = response
    this.http = http
    this.#connection = connectionOf(request.socket)
    this.address = this.#connection.slot.party.address
    this.credential = bearerCredential(request.headers.authorization)
    this.ticket = new Ticket(http.gateway, this, operation)
    this.#connection.slot.assignTo(this.ticket.party)
  }

  get isConnected(): boolean {
    return this.request.socket.writable
  }

  /** Whether the node closes the connection after this response. */
  get isLast(): boolean {
    return this.#connection.isDraining()
  }

  get traceparent(): string | undefined {
    return this.request.headers['traceparent']?.toString()
  }

  /** Describes the request for the audit log. It omits the query, in which a client may have put a secret. */
  describe() {
    const { method, url = '' } = this.request
    const [given = ''] = url.slice(0, 16 * pathCharactersMax).split('?', 1)
    const whole = redact(given.replace(longTokenName, redacted))
    const path =
      whole.length > pathCharactersMax ? `${whole.slice(0, pathCharactersMax)}...` : whole
    return { requestId: this.id, method, path }
  }

  /** Admits the request as `Ticket.start` does, and protects its connection from being displaced. */
  start(bodyBytes: number, parts: number | null = null): Promise<void> {
    this.#connection.slot.waitForNode()
    return this.ticket.start(bodyBytes, parts)
  }

  /** Lets a new connection displace this one, as if it were idle. Watchers must not lock other clients out. */
  becomeIdle(): void {
    this.#connection.slot.waitForClient()
  }

  checkAccess(): void {
    this.ticket.checkToken()
  }

  onGone(listener: () => void): void {
    if (this.request.socket.destroyed) listener()
    else this.response.once('close', listener)
  }

  /**
   * Reads the body and counts it as it arrives, until `finish`. While memory is short, the upload pauses for up to `waitMs`.
   *
   * Errors: as `receiveBody`.
   */
  readBody(bytesMax: number, waitMs?: number): Promise<Buffer> {
    this.#body = this.ticket.memory.part()
    return receiveBody(this.http.gateway, this.request, this.#body, bytesMax, waitMs)
  }

  /** Counts a large response before it is built, until the client has read it. Errors: `overloaded`. */
  holdResponse(bytes: number): void {
    if (bytes < largeBodyBytes) return
    this.#body?.release()
    this.growResponse(bytes)
  }

  /** Counts one more part of a response. Only its first part may exceed the limit. Errors: `overloaded`, also after a disconnect. */
  growResponse(bytes: number): void {
    const answer = this.#answerHold()
    if (answer === null) throw new AnnealError('overloaded', 'the client has disconnected')
    if (bytes === 0) return
    const { rules, used } = this.http.gateway.memory
    const isTooLong = answer.amount > 0 && answer.amount + bytes > rules.limit
    if (isTooLong || !answer.tryKeep(bytes)) throw overloaded(`requests hold ${used} bytes`)
  }

  /** Counts a response that is already built, and so cannot be refused. Stalled transfers still give way to it. */
  countResponse(bytes: number): void {
    const answer = bytes < largeBodyBytes ? null : this.#answerHold()
    if (answer === null || bytes <= answer.amount) return
    if (!answer.tryGrow(bytes - answer.amount)) answer.resize(bytes)
  }

  /** Returns the headers that every response has, unless its route sets them. */
  commonHeaders(): Record<string, string> {
    const { id, cluster } = this.http.node
    const headers: Record<string, string> = { 'request-id': this.id, 'x-coordinator': id }
    const theirs = this.request.headers['x-ring-version']
    if (theirs !== undefined) {
      const { version } = clientRingOf(cluster)
      if (version !== theirs) headers['x-ring-version'] = version
    }
    if (this.isLast) headers['connection'] = 'close'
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
    if (request.method === 'HEAD') {
      response.end()
      return
    }
    const writer = new SlicedWriter(response, (bytes) => this.#answer?.noteProgress(bytes))
    writer.write(parts, () => response.end())
  }

  /** Ends the work on the request when its response begins. From then on, the node waits for the client. */
  finish(status: number): void {
    this.#body?.release()
    this.ticket.finish(status)
    this.#connection.slot.waitForClient()
    this.#answer?.waitForClient(() => this.request.socket.destroy())
  }

  /** Returns the hold of the response, or null after a disconnect: no `close` event would release it then. */
  #answerHold(): Hold | null {
    if (this.request.socket.destroyed) return null
    if (this.#answer !== null) return this.#answer
    const answer = this.ticket.memory.part()
    this.response.once('close', () => answer.release())
    this.#answer = answer
    return answer
  }
}

/** Returns the bearer token of an `Authorization` header, or null if it has none. */
export function bearerCredential(header = ''): Credential | null {
  const token = /^bearer +([!-~]+)$/i.exec(header)?.[1]
  return token === undefined ? null : credentialOf(token)
}
