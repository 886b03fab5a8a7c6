import type { IncomingMessage, ServerResponse } from 'node:http'
import { type Readable, Transform } from 'node:stream'
import { AnnealError } from '../../core/errors.ts'
import type { Config } from '../config/schema.ts'
import { SlowReaders } from './connections/slow-readers.ts'

type Limits = Pick<Config['limits'], 'maxInFlightRequests' | 'maxInFlightBytes' | 'maxValueBytes'>

/** Request bodies up to this size are not counted: the connection limit bounds them. */
export const uncountedBodyBytes = 4 * 1024
/** Smaller responses fit into the socket's buffer. */
const countedResponseBytes = 64 * 1024

/** The size limit of a JSON body: the largest value in base64, plus 1 MiB. */
export function jsonBytesMax({ maxValueBytes }: Limits): number {
  return Math.ceil((maxValueBytes * 4) / 3) + 1024 * 1024
}

/**
 * Admission control: limits the requests in flight and the bytes of their bodies and responses.
 * A request over a limit fails at once with `overloaded` instead of waiting in memory for its timeout.
 */
export class Admission {
  readonly #limits: Limits
  readonly #bodyBytes = new WeakMap<IncomingMessage, number>()
  readonly #slowReaders = new SlowReaders()
  #requests = 0
  #bytes = 0

  constructor(limits: Limits) {
    this.#limits = limits
  }

  get requestsInFlight(): number {
    return this.#requests
  }

  get bytesInFlight(): number {
    return this.#bytes
  }

  /** Counts one request until `leave`. Returns false, and counts nothing, at the limit. */
  tryEnter(): boolean {
    if (this.#requests >= this.#limits.maxInFlightRequests) return false
    this.#requests++
    return true
  }

  leave(): void {
    this.#requests--
  }

  /** Counts one request while `run` runs. */
  async admit<T>(run: () => Promise<T>): Promise<T> {
    if (!this.tryEnter()) throw overloaded(`${this.#requests} requests are in progress`)
    try {
      return await run()
    } finally {
      this.leave()
    }
  }

  /** Counts a body of known length, before it is read, until `releaseBody`. */
  holdBody(request: IncomingMessage): void {
    const bytes = Number(request.headers['content-length'] ?? 0)
    if (bytes <= uncountedBodyBytes || bytes > jsonBytesMax(this.#limits)) return
    this.#take(bytes)
    this.#bodyBytes.set(request, bytes)
  }

  /** Returns the stream to read the body from. It counts a chunked body as it arrives, until `releaseBody`. */
  holdChunks(request: IncomingMessage): Readable {
    if (request.headers['transfer-encoding'] === undefined) return request
    this.#bodyBytes.set(request, 0)
    const counted = new Transform({
      transform: (chunk: Buffer, _encoding, done) => {
        const held = this.#bodyBytes.get(request)
        // The request has already been refused.
        if (held === undefined) return done()
        try {
          this.#take(chunk.length, held)
        } catch (thrown) {
          return done(AnnealError.from(thrown))
        }
        this.#bodyBytes.set(request, held + chunk.length)
        done(null, chunk)
      }
    })
    request.once('close', () => {
      if (!request.readableEnded) counted.destroy(new AnnealError('bad_request', 'incomplete body'))
    })
    // No parser reads the body of a GET, and an error without a listener would end the process.
    counted.on('error', () => {})
    return request.pipe(counted)
  }

  releaseBody(request: IncomingMessage): void {
    const held = this.#bodyBytes.get(request)
    if (held === undefined) return
    this.#bodyBytes.delete(request)
    this.#bytes -= held
  }

  /** Counts a large response until the client has read it. */
  holdResponse(response: ServerResponse, bytes: number): void {
    if (bytes < countedResponseBytes || response.req.socket.destroyed) return
    this.releaseBody(response.req)
    this.holdGrowingResponse(response)(bytes)
  }

  /**
   * Returns a function that counts each further part of a response. Once a part did not fit or the client has
   * disconnected, every call throws.
   */
  holdGrowingResponse(response: ServerResponse): (bytes: number) => void {
    let held = 0
    let refusal: unknown = null
    // If the socket is already destroyed, no `close` event would release the bytes.
    let isClosed = response.req.socket.destroyed
    if (!isClosed) this.#slowReaders.watch(response)
    response.once('close', () => {
      this.#bytes -= held
      isClosed = true
    })
    return (bytes) => {
      if (isClosed) throw new AnnealError('overloaded', 'the client has disconnected')
      if (refusal !== null) throw refusal
      try {
        this.#take(bytes)
      } catch (thrown) {
        refusal = thrown
        throw thrown
      }
      held += bytes
    }
  }

  /**
   * A message may exceed the limit if nothing but its `own` bytes is held. Otherwise a key with large siblings could
   * never be read and resolved.
   */
  #take(bytes: number, own = 0): void {
    if (this.#bytes > own && this.#bytes + bytes > this.#limits.maxInFlightBytes) {
      this.#slowReaders.disconnectStalled()
      throw overloaded(`${this.#bytes} bytes of bodies are held`)
    }
    this.#bytes += bytes
  }
}

function overloaded(why: string): AnnealError {
  const detail = `this node is overloaded: ${why}; try again in a second, or use another node`
  return new AnnealError('overloaded', detail, { stored: false })
}
