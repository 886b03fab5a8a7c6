import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { totalLength } from '../../../core/bytes.ts'
import { mebi } from '../../../core/limits.ts'
import type { FairShare, Hold } from '../../process/fair-share.ts'
import { connectionOf } from './http-connection.ts'

// Limits for the waiting requests of one connection. Node.js keeps reading requests until responses pile up.
const requestsMax = 1000
const headerBytesMax = 512 * 1024
const bodyBytesMax = 4 * mebi
/** The memory of a waiting request apart from its headers and its body. */
const requestBytes = 2048
/** The size up to which a queue is not counted. The connection limit bounds that memory. */
const uncountedBytes = 16 * 1024

interface RequestQueue {
  readonly hold: Hold
  readonly entries: { readonly request: IncomingMessage; bodyBytes: number }[]
  headerBytes: number
  bodyBytes: number
}

const queues = new WeakMap<Socket, RequestQueue>()

/**
 * Calls `start` once the earlier requests of the connection are answered: a pipelined request may read what the
 * previous one writes. Disconnects a client that pipelines too much.
 */
export function afterEarlierRequests(
  response: ServerResponse,
  memory: FairShare,
  start: () => void
): void {
  connectionOf(response.req.socket).arrival.noteHeaders(response.req)
  // Node.js assigns the socket to one response at a time.
  if (response.socket !== null) return begin(response, start)
  const request = response.req
  const { socket, url = '', rawHeaders } = request
  if (socket.destroyed) return
  const queue = queues.getOrInsertComputed(socket, () => {
    const hold = memory.hold(connectionOf(socket).slot.party)
    hold.waitForClient(() => socket.destroy())
    socket.once('close', () => hold.release())
    return { hold, entries: [], headerBytes: 0, bodyBytes: 0 }
  })
  // The size of a buffered body is known when the next request begins.
  const previous = queue.entries.at(-1)
  if (previous !== undefined) {
    previous.bodyBytes = previous.request.readableLength
    queue.bodyBytes += previous.bodyBytes
  }
  const headerBytes = url.length + totalLength(rawHeaders)
  queue.headerBytes += headerBytes
  const count = queue.entries.push({ request, bodyBytes: 0 })
  const isTooLong =
    count > requestsMax || queue.headerBytes > headerBytesMax || queue.bodyBytes > bodyBytesMax
  const growth = countedBytes(queue) - queue.hold.amount
  if (isTooLong || (growth > 0 && !queue.hold.tryGrow(growth))) {
    socket.destroy()
    return
  }
  response.once('socket', () => {
    queue.headerBytes -= headerBytes
    queue.bodyBytes -= queue.entries.shift()?.bodyBytes ?? 0
    if (!socket.destroyed) {
      queue.hold.resize(countedBytes(queue))
      queue.hold.waitForClient(() => socket.destroy())
    }
    begin(response, start)
  })
}

function begin(response: ServerResponse, start: () => void): void {
  const connection = connectionOf(response.req.socket)
  connection.response = response
  response.on('close', () => {
    connection.arrival.noteIfComplete()
    // The next pipelined request begins before this event.
    if (connection.response === response) connection.response = null
  })
  start()
}

function countedBytes({ entries, headerBytes, bodyBytes }: RequestQueue): number {
  return Math.max(0, entries.length * requestBytes + headerBytes + bodyBytes - uncountedBytes)
}
