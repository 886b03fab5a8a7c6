import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'

/** Node.js reads on as long as no answers pile up, and requests that wait have none. */
const waitingMax = 1000
/** Their headers are in memory by then, and as much of a body as Node.js reads before anybody wants it. */
const waitingHeaderBytesMax = 512 * 1024
const waitingBodyBytesMax = 4 * 1024 * 1024
const bodyReadAhead = 64 * 1024

interface Waiting {
  count: number
  headerBytes: number
  bodyBytes: number
  /** The one that came last, while it waits. */
  last: { readonly request: IncomingMessage; bodyBytes: number } | null
}

const noneWaiting = (): Waiting => ({ count: 0, headerBytes: 0, bodyBytes: 0, last: null })

/**
 * Requests that were sent before the ones ahead of them on their connection were answered. Each may be about what the one
 * before it writes, so it waits until its answer is given the connection. A client that sends them by the thousand without
 * taking an answer is hung up on.
 */
export class PipelinedRequests {
  readonly #waiting = new WeakMap<Socket, Waiting>()

  wait(request: IncomingMessage, response: ServerResponse, begin: () => void): void {
    const { socket } = request
    const waiting = this.#waiting.get(socket) ?? noneWaiting()
    const headerBytes = headerBytesOf(request)
    const { last } = waiting
    // The body of the one before has arrived whole by now, and is no longer than it is.
    if (last !== null) {
      const { readableLength } = last.request
      waiting.bodyBytes += readableLength - last.bodyBytes
      last.bodyBytes = readableLength
    }
    const own = { request, bodyBytes: bodyBytesOf(request) }
    waiting.last = own
    waiting.count++
    waiting.headerBytes += headerBytes
    waiting.bodyBytes += own.bodyBytes
    this.#waiting.set(socket, waiting)
    const isLarge =
      waiting.headerBytes > waitingHeaderBytesMax || waiting.bodyBytes > waitingBodyBytesMax
    if (waiting.count > waitingMax || isLarge) {
      socket.destroy()
      return
    }
    response.once('socket', () => {
      waiting.count--
      waiting.headerBytes -= headerBytes
      waiting.bodyBytes -= own.bodyBytes
      if (waiting.last === own) waiting.last = null
      begin()
    })
  }
}

function headerBytesOf({ url = '', rawHeaders }: IncomingMessage): number {
  return rawHeaders.reduce((sum, text) => sum + text.length, url.length)
}

function bodyBytesOf({ headers }: IncomingMessage): number {
  if (headers['transfer-encoding'] !== undefined) return bodyReadAhead
  return Math.min(Number(headers['content-length'] ?? 0) || 0, bodyReadAhead)
}
