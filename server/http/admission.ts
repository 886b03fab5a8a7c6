import { Transform } from 'node:stream'
import type { FastifyReply, FastifyRequest, RequestPayload } from 'fastify'
import { AnnealError } from '../../core/errors.ts'
import { UntakenAnswers } from './connections/slow-readers.ts'

export interface AdmissionLimits {
  readonly maxInFlightRequests: number
  readonly maxInFlightBytes: number
  readonly maxValueBytes: number
}

/** What a body of JSON may have: a batch with a value of the largest size, in base64, and what else it says. */
export function jsonBytesMax({ maxValueBytes }: { readonly maxValueBytes: number }): number {
  return Math.ceil((maxValueBytes * 4) / 3) + otherJsonBytes
}

const otherJsonBytes = 1024 * 1024

interface HeldBody {
  bytes: number
  isReleased: boolean
}

/**
 * Bounds what is in progress at one time: requests by number, bodies and large answers by bytes. What is over is
 * answered at once, which costs little, instead of waiting in memory for its timeout.
 */
export class Admission {
  readonly #limits: AdmissionLimits
  readonly #bodies = new WeakMap<FastifyRequest, HeldBody>()
  readonly #answers = new UntakenAnswers()
  #requests = 0
  #bytes = 0

  constructor(limits: AdmissionLimits) {
    this.#limits = limits
  }

  get requestsInFlight(): number {
    return this.#requests
  }

  get bytesInFlight(): number {
    return this.#bytes
  }

  /** Whether `enter` would refuse. */
  get isFull(): boolean {
    return this.#requests >= this.#limits.maxInFlightRequests
  }

  /** Before a body is read. Errors: `overloaded`. */
  admitBody(request: FastifyRequest): void {
    const bytes = Number(request.headers['content-length'] ?? 0)
    if (bytes <= uncountedBodyBytes || bytes > jsonBytesMax(this.#limits)) return
    this.#take(bytes)
    this.#bodies.set(request, { bytes, isReleased: false })
  }

  /**
   * The body, which is counted as it arrives where its length is not known before. Errors, of the body: `overloaded` once
   * there is no room for it.
   */
  countChunks(request: FastifyRequest, body: RequestPayload): RequestPayload {
    if (request.headers['transfer-encoding'] === undefined) return body
    const held = { bytes: 0, isReleased: false }
    this.#bodies.set(request, held)
    const counted = new Transform({
      transform: (chunk: Buffer, _encoding, done) => {
        // What still comes of a body that was refused is thrown away.
        if (held.isReleased) return done()
        try {
          this.#take(chunk.length, held.bytes)
        } catch (thrown) {
          return done(AnnealError.from(thrown))
        }
        held.bytes += chunk.length
        done(null, chunk)
      }
    })
    body.once('close', () => {
      if (!body.readableEnded) counted.destroy(new AnnealError('bad_request', 'the body broke off'))
    })
    return body.pipe(counted)
  }

  /** The answer is known, and with it the body of no use any more. */
  releaseBody(request: FastifyRequest): void {
    const held = this.#bodies.get(request)
    if (held === undefined) return
    this.#bodies.delete(request)
    held.isReleased = true
    this.#bytes -= held.bytes
  }

  /** One request begins; `leave` must follow once it has ended. Errors: `overloaded`, and it has not begun. */
  enter(): void {
    if (this.isFull) throw overloaded(`${this.#requests} requests are in progress`)
    this.#requests++
  }

  leave(): void {
    this.#requests--
  }

  /** Runs one request. Errors: `overloaded`, and those of `run`. */
  async admit<T>(run: () => Promise<T>): Promise<T> {
    this.enter()
    try {
      return await run()
    } finally {
      this.leave()
    }
  }

  /** Counts a large answer until the client has taken it. Errors: `overloaded`. */
  holdAnswer(reply: FastifyReply, bytes: number): void {
    if (bytes < countedAnswerBytes) return
    // Where the client has left already, nobody would tell when the answer is gone.
    if (reply.request.raw.socket.destroyed) return
    this.releaseBody(reply.request)
    this.#take(bytes)
    this.#answers.add(reply.raw)
    reply.raw.once('close', () => {
      this.#bytes -= bytes
    })
  }

  /**
   * As `holdAnswer`, for an answer that grows piece by piece: to be called with the bytes of each, however few. Errors:
   * `overloaded` from that call, and the piece is not to be kept; from then on from every call, and once the client has left.
   */
  holdPieces(reply: FastifyReply): (bytes: number) => void {
    let held = 0
    let refusal: AnnealError | null = null
    let hasLeft = reply.request.raw.socket.destroyed
    if (!hasLeft) this.#answers.add(reply.raw)
    reply.raw.once('close', () => {
      this.#bytes -= held
      hasLeft = true
    })
    return (bytes) => {
      if (hasLeft) throw new AnnealError('overloaded', 'the client did not wait for the answer')
      if (refusal !== null) throw refusal
      try {
        this.#take(bytes)
      } catch (thrown) {
        refusal = AnnealError.from(thrown)
        throw refusal
      }
      held += bytes
    }
  }

  /**
   * Where nothing is held but `own` bytes, of the same body, that body or answer may be larger than all that may be held:
   * otherwise nobody could ever write it, or read a key and settle it.
   */
  #take(bytes: number, own = 0): void {
    if (this.#bytes > own && this.#bytes + bytes > this.#limits.maxInFlightBytes) {
      this.#answers.makeRoom()
      throw overloaded(`${this.#bytes} bytes of bodies are held`)
    }
    this.#bytes += bytes
  }
}

function overloaded(why: string): AnnealError {
  const detail = `this node has as much to do as it can: ${why}; try again in a second, or another node`
  return new AnnealError('overloaded', detail, { stored: false })
}

// Bodies up to this size are bounded by the number of connections; counting them costs more than they do.
export const uncountedBodyBytes = 4 * 1024

// Smaller answers fit the socket's own buffers.
const countedAnswerBytes = 64 * 1024
