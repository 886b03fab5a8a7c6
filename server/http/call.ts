import type { IncomingMessage, ServerResponse } from 'node:http'
import { AnnealError } from '../../core/errors.ts'
import { redact, redacted } from '../../core/redaction.ts'
import { type Caller, overloaded, Ticket } from '../gateway/admission-ticket.ts'
import type { Credential } from '../gateway/credential.ts'
import type { Gateway } from '../gateway/gateway.ts'
import type { Operation } from '../gateway/operations.ts'
import type { Hold } from '../process/fair-share.ts'
import { bytesTaken } from '../process/socket-watch.ts'
import type { WatchClient } from '../watch/watch-client.ts'
import { type Connection, connectionOf } from './connections/connection.ts'
import { receiveBody } from './connections/request-body.ts'

/** The connection limit bounds smaller responses too. */
const countedResponseBytes = 16 * 1024
const readerCheckMs = 200
/**
 * The longest path in an audit line. The log limits only the number of lines, so a client must not choose their length.
 */
const pathCharactersMax = 256
/** A name that is long enough to be a mistyped root token. */
const longTokenName = /(?<=^\/admin\/tokens\/).{16,}/

/** One HTTP request and its response: the gateway's `Caller`, and the memory that its bodies hold. */
export class Call implements Caller, WatchClient {
  readonly id: string
  readonly request: IncomingMessage
  readonly response: ServerResponse
  readonly address: string
  readonly credential: Credential | null
  readonly ticket: Ticket
  readonly #gateway: Gateway
  readonly #connection: Connection
  #body: Hold | null = null
  #answer: Hold | null = null

  constructor(gateway: Gateway, id: string, response: ServerResponse, operation: Operation) {
    const request = response.req
    this.id = id
    this.request = request
    this.response = response
    this.#gateway = gateway
    this.#connection = connectionOf(request.socket)
    this.address = this.#connection.party.address
    this.credential = this.#connection.credentialOf(request.headers.authorization)
    this.ticket = new Ticket(gateway, this, operation)
    this.#connection.assignTo(this.ticket.party)
  }

  get isConnected(): boolean {
    return this.request.socket.writable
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

  /** As `Ticket.start`. */
  start(bodyBytes: number): Promise<void> {
    this.#connection.waitForNode()
    return this.ticket.start(bodyBytes)
  }

  /** Lets a new connection displace this one, as if it were idle. Watchers must not lock other clients out. */
  becomeIdle(): void {
    this.#connection.waitForClient()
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
    return receiveBody(this.#gateway, this.request, this.#body, { bytesMax, waitMs })
  }

  /** Counts a large response before it is built, until the client has read it. Errors: `overloaded`. */
  holdResponse(bytes: number): void {
    if (bytes < countedResponseBytes) return
    this.#body?.release()
    this.growResponse(bytes)
  }

  /** Counts one more part of a response. Only its first part may exceed the limit. Errors: `overloaded`, also after a disconnect. */
  growResponse(bytes: number): void {
    const answer = this.#answerHold()
    if (answer === null) throw new AnnealError('overloaded', 'the client has disconnected')
    if (bytes === 0) return
    const { rules, used } = this.#gateway.memory
    const isTooLong = answer.amount > 0 && answer.amount + bytes > rules.limit
    if (isTooLong || !answer.tryKeep(bytes)) throw overloaded(`requests hold ${used} bytes`)
  }

  /** Counts a response that is already built, and so cannot be refused. Stalled transfers still give way to it. */
  countResponse(bytes: number): void {
    const answer = bytes < countedResponseBytes ? null : this.#answerHold()
    if (answer === null || bytes <= answer.amount) return
    if (!answer.tryGrow(bytes - answer.amount)) answer.resize(bytes)
  }

  /** Call this when the response begins. From then on, the node waits for the client. */
  finish(status: number): void {
    this.#body?.release()
    this.ticket.finish(status)
    this.#connection.waitForClient()
    const answer = this.#answer
    if (answer === null || answer.amount === 0) return
    const { socket } = this.request
    let taken = bytesTaken(socket)
    answer.waitForClient(() => socket.destroy())
    const timer = setInterval(() => {
      const before = taken
      taken = bytesTaken(socket)
      answer.noteProgress(taken - before)
    }, readerCheckMs)
    this.response.once('close', () => clearInterval(timer))
  }

  /** Null after a disconnect, because no `close` event would release the hold. */
  #answerHold(): Hold | null {
    if (this.request.socket.destroyed) return null
    if (this.#answer !== null) return this.#answer
    const answer = this.ticket.memory.part()
    this.response.once('close', () => answer.release())
    this.#answer = answer
    return answer
  }
}
