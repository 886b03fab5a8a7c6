import type { IncomingMessage, ServerResponse } from 'node:http'
import { AnnealError } from '../../core/errors.ts'
import { redact, redacted } from '../../core/redaction.ts'
import type { Hold } from '../process/fair-share.ts'
import { bytesTaken } from '../process/socket-watch.ts'
import type { Credential } from '../requests/gateway/credential.ts'
import type { Gateway } from '../requests/gateway/gateway.ts'
import type { Operation } from '../requests/gateway/operations.ts'
import { type Caller, overloaded, Ticket } from '../requests/gateway/ticket.ts'
import { type Connection, connectionOf } from './connections/connection.ts'

/** Request bodies up to this size are not counted: the connection limit bounds them. */
const uncountedBodyBytes = 4 * 1024
/** Smaller responses fit into the socket's buffer. */
const countedResponseBytes = 64 * 1024
/** A message of at most this share of the memory limit is small. */
const smallShare = 1 / 128
const readerCheckMs = 200
/** The audit log limits the number of lines, so a client must not choose their length. */
const pathCharactersMax = 256
/** A name that is long enough to be a mistyped root token. */
const longTokenName = /(?<=^\/admin\/tokens\/).{16,}/

/** One HTTP request and its response: the gateway's `Caller`, and the memory that its bodies hold. */
export class Call implements Caller {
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

  /** Omits the query, in which a client may have put a secret. */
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

  /**
   * Reads the body and counts it as it arrives, until `finish`. An announced length reserves nothing.
   *
   * Errors: `value_too_large`; `overloaded`, also if the body stalls while memory is short; `bad_request` after a disconnect.
   */
  readBody(bytesMax: number): Promise<Buffer> {
    const { request } = this
    const isChunked = request.headers['transfer-encoding'] !== undefined
    const announced = isChunked ? bytesMax : Number(request.headers['content-length'] ?? 0)
    if (announced === 0) return Promise.resolve(Buffer.alloc(0))
    if (announced > bytesMax) return Promise.reject(this.#tooLarge())
    return new Promise((resolve, reject) => {
      const chunks: Buffer[] = []
      let bytes = 0
      const fail = (error: AnnealError) => {
        request.off('data', onData).off('end', onEnd).off('close', onClose)
        chunks.length = 0
        this.#body?.release()
        reject(error)
      }
      const onData = (chunk: Buffer) => {
        bytes += chunk.length
        if (bytes > bytesMax) return fail(this.#tooLarge())
        append(chunks, chunk)
        if (bytes <= uncountedBodyBytes) return
        if (this.#body === null) {
          this.#body = this.#gateway.memory.hold(this.ticket.party)
          this.#body.waitForClient(() => fail(overloaded('the body arrived too slowly')))
        }
        this.#body.noteProgress(chunk.length)
        const message = { held: this.#body.amount, isSmall: this.#isSmall(announced) }
        if (!this.#body.tryGrow(bytes - message.held, message)) fail(this.#noMemory())
      }
      const onEnd = () => {
        this.#body?.stopWaiting()
        const parts = chunks.splice(0)
        resolve(parts.length === 1 && parts[0] ? parts[0] : Buffer.concat(parts, bytes))
      }
      const onClose = () => {
        if (!request.readableEnded) fail(new AnnealError('bad_request', 'the body is incomplete'))
      }
      if (request.destroyed) onClose()
      else request.on('data', onData).on('end', onEnd).on('close', onClose)
    })
  }

  /** Counts a large response before it is built, until the client has read it. Errors: `overloaded`. */
  holdResponse(bytes: number): void {
    if (bytes < countedResponseBytes) return
    this.#body?.release()
    this.growResponse(bytes)
  }

  /** Counts one more part of a response. Errors: `overloaded`, also after a disconnect. */
  growResponse(bytes: number): void {
    const answer = this.#answerHold()
    if (answer === null) throw new AnnealError('overloaded', 'the client has disconnected')
    const message = { held: 0, isSmall: this.#isSmall(answer.amount + bytes) }
    if (bytes > 0 && !answer.tryGrow(bytes, message)) throw this.#noMemory()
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
    const answer = this.#gateway.memory.hold(this.ticket.party)
    this.response.once('close', () => answer.release())
    this.#answer = answer
    return answer
  }

  #isSmall(bytes: number): boolean {
    return bytes <= this.#gateway.memory.rules.limit * smallShare
  }

  #noMemory(): AnnealError {
    return overloaded(`${this.#gateway.memory.used} bytes of bodies are held`)
  }

  #tooLarge(): AnnealError {
    const { maxValueBytes } = this.#gateway.node.config.limits
    const detail = `the body is too large: a value may have up to ${maxValueBytes} bytes; split it, or raise limits.maxValueBytes`
    return new AnnealError('value_too_large', detail, { maxValueBytes })
  }
}

/** Joins tiny chunks. A buffer for each byte would take a hundred times the memory that is counted. */
function append(chunks: Buffer[], chunk: Buffer): void {
  const last = chunks.at(-1)
  if (last === undefined || last.length + chunk.length > uncountedBodyBytes) chunks.push(chunk)
  else chunks[chunks.length - 1] = Buffer.concat([last, chunk])
}
