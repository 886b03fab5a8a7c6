import type { IncomingMessage } from 'node:http'
import { AnnealError } from '../../../core/errors.ts'
import { overloaded } from '../../gateway/admission-ticket.ts'
import type { Gateway } from '../../gateway/gateway.ts'
import type { Hold } from '../../process/fair-share.ts'

/** Request bodies up to this size are not counted: the connection limit bounds them. */
const uncountedBytes = 4 * 1024

interface BodyLimits {
  readonly bytesMax: number
  /** How long the upload may wait for memory. It is at most half of `http.requestTimeoutMs`, which is the default. */
  readonly waitMs: number | undefined
}

/**
 * Reads a body, and grows `hold` as it arrives. An announced length reserves nothing.
 *
 * Errors: `value_too_large`; `overloaded` after the wait, or if the body stalls while memory is short; `bad_request`
 * after a disconnect.
 */
export function receiveBody(
  gateway: Gateway,
  request: IncomingMessage,
  hold: Hold,
  limits: BodyLimits
): Promise<Buffer> {
  const isChunked = request.headers['transfer-encoding'] !== undefined
  const announced = isChunked ? limits.bytesMax : Number(request.headers['content-length'] ?? 0)
  if (announced === 0) return Promise.resolve(Buffer.alloc(0))
  if (announced > limits.bytesMax) return Promise.reject(tooLarge(gateway))
  return new Upload(gateway, request, hold, limits, announced).run()
}

class Upload {
  readonly #gateway: Gateway
  readonly #request: IncomingMessage
  readonly #hold: Hold
  readonly #limits: BodyLimits
  readonly #announced: number
  readonly #result = Promise.withResolvers<Buffer>()
  readonly #chunks: Buffer[] = []
  #bytes = 0
  /** The monotonic time at which the upload stops waiting for memory. The first wait sets it. */
  #deadlineMs: number | null = null
  /** The wait for memory that is in progress. A paused stream can still end, and the body is complete only after this wait. */
  #paused: Promise<void> | null = null

  constructor(
    gateway: Gateway,
    request: IncomingMessage,
    hold: Hold,
    limits: BodyLimits,
    announced: number
  ) {
    this.#gateway = gateway
    this.#request = request
    this.#hold = hold
    this.#limits = limits
    this.#announced = announced
  }

  run(): Promise<Buffer> {
    if (this.#request.destroyed) this.#onClose()
    else this.#request.on('data', this.#onData).on('end', this.#onEnd).on('close', this.#onClose)
    return this.#result.promise
  }

  readonly #onData = (chunk: Buffer) => {
    const hold = this.#hold
    this.#bytes += chunk.length
    if (this.#bytes > this.#limits.bytesMax) return this.#fail(tooLarge(this.#gateway))
    append(this.#chunks, chunk)
    if (this.#bytes <= uncountedBytes) return
    if (hold.amount === 0) this.#waitForClient()
    hold.noteProgress(chunk.length)
    if (!hold.tryReserve(this.#bytes - hold.amount, this.#message())) this.#paused = this.#pause()
  }

  readonly #onEnd = () => {
    if (this.#paused !== null) {
      void this.#paused.then(this.#onEnd)
      return
    }
    this.#hold.stopWaiting()
    const parts = this.#chunks.splice(0)
    this.#result.resolve(parts.length === 1 && parts[0] ? parts[0] : Buffer.concat(parts))
  }

  readonly #onClose = () => {
    if (this.#request.readableEnded) return
    this.#fail(new AnnealError('bad_request', 'the body is incomplete'))
  }

  /** Stops reading until the bytes that have arrived are counted. */
  async #pause(): Promise<void> {
    const { node, pausedUploads, memory } = this.#gateway
    const hold = this.#hold
    const nowMs = node.clock.monotonic()
    const waitMsMax = node.config.http.requestTimeoutMs / 2
    this.#deadlineMs ??= nowMs + Math.min(this.#limits.waitMs ?? waitMsMax, waitMsMax)
    const place = pausedUploads.hold(hold.party)
    const waitMs = place.tryGrow(1) ? this.#deadlineMs - nowMs : 0
    this.#request.pause()
    hold.stopWaiting()
    const hasRoom = await hold.reserve(this.#bytes - hold.amount, waitMs, this.#message())
    place.release()
    this.#paused = null
    if (!hasRoom) return this.#fail(overloaded(`requests hold ${memory.used} bytes`))
    this.#waitForClient()
    this.#request.resume()
  }

  #message() {
    return this.#gateway.memory.message(this.#announced, this.#hold.amount)
  }

  #waitForClient(): void {
    this.#hold.waitForClient(() => this.#fail(overloaded('the body arrived too slowly')))
  }

  #fail(error: AnnealError): void {
    this.#request.off('data', this.#onData).off('end', this.#onEnd).off('close', this.#onClose)
    this.#chunks.length = 0
    this.#hold.release()
    this.#result.reject(error)
  }
}

function tooLarge({ node }: Gateway): AnnealError {
  const { maxValueBytes } = node.config.limits
  const detail = `the body is too large: a value may have up to ${maxValueBytes} bytes; split it, or raise limits.maxValueBytes`
  return new AnnealError('value_too_large', detail, { maxValueBytes })
}

/** Joins tiny chunks. A buffer for each byte would take a hundred times the memory that is counted. */
function append(chunks: Buffer[], chunk: Buffer): void {
  const last = chunks.at(-1)
  if (last === undefined || last.length + chunk.length > uncountedBytes) chunks.push(chunk)
  else chunks[chunks.length - 1] = Buffer.concat([last, chunk])
}
