import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'

// Limits for the waiting requests of one connection. Node.js keeps reading requests until responses pile up.
const requestsMax = 1000
const headerBytesMax = 512 * 1024
const bodyBytesMax = 4 * 1024 * 1024

interface Queue {
  readonly entries: { readonly request: IncomingMessage; bodyBytes: number }[]
  headerBytes: number
  bodyBytes: number
}

const queues = new WeakMap<Socket, Queue>()

/**
 * Calls `start` once the earlier requests of the connection are answered: a pipelined request may read what the
 * previous one writes. Disconnects a client that pipelines too much.
 */
export function afterEarlierRequests(response: ServerResponse, start: () => void): void {
  // Node.js assigns the socket to one response at a time.
  if (response.socket !== null) return start()
  const request = response.req
  const { socket, url = '', rawHeaders } = request
  const queue = queues.get(socket) ?? { entries: [], headerBytes: 0, bodyBytes: 0 }
  queues.set(socket, queue)
  // The size of a buffered body is known when the next request begins.
  const previous = queue.entries.at(-1)
  if (previous !== undefined) {
    previous.bodyBytes = previous.request.readableLength
    queue.bodyBytes += previous.bodyBytes
  }
  const headerBytes = rawHeaders.reduce((sum, text) => sum + text.length, url.length)
  queue.headerBytes += headerBytes
  const count = queue.entries.push({ request, bodyBytes: 0 })
  if (count > requestsMax || queue.headerBytes > headerBytesMax || queue.bodyBytes > bodyBytesMax) {
    socket.destroy()
    return
  }
  response.once('socket', () => {
    queue.headerBytes -= headerBytes
    queue.bodyBytes -= queue.entries.shift()?.bodyBytes ?? 0
    start()
  })
}
