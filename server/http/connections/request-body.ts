import type { IncomingMessage } from 'node:http'
import { AnnealError } from '../../../core/errors.ts'
import { overloaded } from '../../gateway/admission-ticket.ts'
import type { Gateway } from '../../gateway/gateway.ts'
import type { Hold } from '../../process/fair-share.ts'

/** Request bodies up to this size are not counted: the connection limit bounds them. */
const uncountedBytes = 4 * 1024

/** An upload waits for at most this share of a chosen timeout. Its write needs the rest, because a timeout has an unknown outcome. */
const waitShare = 0.75

interface Upload {
  readonly request: IncomingMessage
  /** The timeout that the client has chosen, if any. */
  readonly timeoutMs: number | undefined
  /** `receiveBody` adds the time for which the upload has waited for memory. */
  heldBackMs: number
}

/**
 * Reads a body, and grows `hold` as it arrives. An announced length reserves nothing. While memory is short, the upload
 * pauses, but for at most half of `http.requestTimeoutMs` in all.
 *
 * Errors: `value_too_large`; `overloaded` after the wait, or if the body stalls while memory is short; `bad_request`
 * after a disconnect.
 */
export function receiveBody(
  gateway: Gateway,
  upload: Upload,
  hold: Hold,
  bytesMax: number
): Promise<Buffer> {
  const { request, timeoutMs = Infinity } = upload
  const isChunked = request.headers['transfer-encoding'] !== undefined
  const announced = isChunked ? bytesMax : Number(request.headers['content-length'] ?? 0)
  // `refuseUnusedBodies` may have read an empty body already.
  if (announced === 0 || request.readableEnded) return Promise.resolve(Buffer.alloc(0))
  if (announced > bytesMax) return Promise.reject(tooLarge(gateway))
  const { memory } = gateway
  const { config, clock } = gateway.environment
  const { promise, resolve, reject } = Promise.withResolvers<Buffer>()
  const chunks: Buffer[] = []
  let bytes = 0
  let deadlineMs: number | null = null
  // A paused stream can still end, and the body is complete only after the wait for memory.
  let paused: Promise<void> | null = null

  const fail = (error: AnnealError) => {
    request.off('data', onData).off('end', onEnd).off('close', onClose)
    chunks.length = 0
    hold.release()
    reject(error)
  }
  const onStalled = () => fail(overloaded('the body arrived too slowly'))
  const pause = async () => {
    const nowMs = clock.monotonic()
    deadlineMs ??= nowMs + Math.min(timeoutMs * waitShare, config.http.requestTimeoutMs / 2)
    request.pause()
    const hasRoom = await gateway.waitForMemory(hold, bytes, announced, deadlineMs - nowMs)
    upload.heldBackMs += clock.monotonic() - nowMs
    paused = null
    if (!hasRoom) return fail(overloaded(`requests hold ${memory.used} bytes`))
    hold.waitForClient(onStalled)
    request.resume()
  }
  const onData = (chunk: Buffer) => {
    bytes += chunk.length
    if (bytes > bytesMax) return fail(tooLarge(gateway))
    append(chunks, chunk)
    if (bytes <= uncountedBytes) return
    if (hold.amount === 0) hold.waitForClient(onStalled)
    hold.noteProgress(chunk.length)
    const message = memory.message(announced, hold.amount)
    if (!hold.tryReserve(bytes - hold.amount, message)) paused = pause()
  }
  const onEnd = () => {
    if (paused !== null) {
      void paused.then(onEnd)
      return
    }
    hold.stopWaiting()
    const parts = chunks.splice(0)
    resolve(parts.length === 1 && parts[0] ? parts[0] : Buffer.concat(parts))
  }
  const onClose = () => {
    if (!request.readableEnded) fail(new AnnealError('bad_request', 'the body is incomplete'))
  }

  if (request.destroyed) onClose()
  else request.on('data', onData).on('end', onEnd).on('close', onClose)
  return promise
}

function tooLarge({ environment }: Gateway): AnnealError {
  const { maxValueBytes } = environment.config.limits
  const detail = `the body is too large: a value may have up to ${maxValueBytes} bytes; split it, or raise limits.maxValueBytes`
  return new AnnealError('value_too_large', detail, { maxValueBytes })
}

/** Joins tiny chunks. A buffer for each byte would take a hundred times the memory that is counted. */
function append(chunks: Buffer[], chunk: Buffer): void {
  const last = chunks.at(-1)
  if (last === undefined || last.length + chunk.length > uncountedBytes) chunks.push(chunk)
  else chunks[chunks.length - 1] = Buffer.concat([last, chunk])
}
