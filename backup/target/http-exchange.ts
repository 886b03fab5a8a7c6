import { type IncomingMessage, request as plainRequest } from 'node:http'
import { request as secureRequest } from 'node:https'
import { pipeline } from 'node:stream/promises'

export interface Exchange {
  readonly method: string
  readonly url: URL
  readonly headers: Readonly<Record<string, string>>
  readonly body: Uint8Array
  /** The PEM text of the authorities to trust instead of the public ones. */
  readonly ca: string | undefined
  /** The body of a successful answer is cut off after this many bytes. */
  readonly bytesMax: number
  /** How long the other side may be silent. */
  readonly silenceMs: number
  readonly signal: AbortSignal | null
}

export interface Answer {
  readonly status: number
  readonly body: Buffer
}

/** The other side did not answer in time. */
export class Stalled extends Error {}

const refusalBytesMax = 4096
const pieceBytes = 64 * 1024
/** The slowest transfer rate that is accepted, so that a trickling transfer ends too. */
const bytesPerMsMin = 8
/** The bytes that the kernel may buffer. It accepts the end of an upload long before the other side has it. */
const bufferedBytes = 256 * 1024

/** Makes one HTTP request, with limits on its time and on the size of the answer. Errors: Stalled, or the socket's. */
export async function exchange(options: Exchange): Promise<Answer> {
  const { method, url, headers, body, ca, silenceMs, signal } = options
  const send = url.protocol === 'https:' ? secureRequest : plainRequest
  const request = send(url, { method, headers, ca, ...(signal && { signal }) })
  const startedMs = performance.now()
  const patienceMs = silenceMs + Math.min(body.length, bufferedBytes) / bytesPerMsMin
  let [movedBytes, movedMs] = [0, startedMs]
  const onProgress = (bytes: number) => {
    movedBytes += bytes
    movedMs = performance.now()
  }
  const { promise, resolve, reject } = Promise.withResolvers<Answer>()
  const watch = setInterval(() => {
    const nowMs = performance.now()
    if (nowMs < Math.min(movedMs, startedMs + movedBytes / bytesPerMsMin) + patienceMs) return
    reject(new Stalled(`the request timed out after ${Math.round((nowMs - startedMs) / 1000)} s`))
  }, silenceMs / 10)
  request.on('error', reject).on('response', (response) => {
    readAnswer(response, options.bytesMax, onProgress).then(resolve, reject)
  })
  // The request reports its own errors. A store may also refuse an upload before it has read it.
  pipeline(piecesOf(body, onProgress), request).catch(() => {})
  try {
    return await promise
  } finally {
    clearInterval(watch)
    // A finished request has already returned its connection to the pool.
    request.destroy()
  }
}

function* piecesOf(body: Uint8Array, onProgress: (bytes: number) => void) {
  for (let start = 0; start < body.length; start += pieceBytes) {
    const piece = body.subarray(start, start + pieceBytes)
    yield piece
    onProgress(piece.length)
  }
}

async function readAnswer(
  response: IncomingMessage,
  successBytesMax: number,
  onProgress: (bytes: number) => void
): Promise<Answer> {
  const status = response.statusCode ?? 0
  const bytesMax = status < 300 ? successBytesMax : refusalBytesMax
  const pieces: Buffer[] = []
  let bytes = 0
  for await (const piece of response) {
    pieces.push(piece)
    bytes += piece.length
    onProgress(piece.length)
    if (bytes > bytesMax) break
  }
  return { status, body: Buffer.concat(pieces, Math.min(bytes, bytesMax)) }
}
