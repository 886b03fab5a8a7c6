/**
 * Ends requests before the costly parts of the HTTP server see them. A request that Fastify refuses costs a third as much as
 * one that is served, so a node at twice its capacity would have little time for anything else.
 */
import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { setImmediate as nextTick } from 'node:timers/promises'
import { abandonedStatus, queueIsFull } from '../../gateway/admission-ticket.ts'
import type { Gateway } from '../../gateway/gateway.ts'
import type { Party } from '../../process/party-usage.ts'
import { problemOf, problemType } from '../problem.ts'
import { connectionOf, hasSameAuthorization } from './http-connection.ts'
import { closingResponse, endWith } from './malformed-request.ts'

type Entrance = Pick<Gateway, 'environment' | 'queue' | 'metrics' | 'refuses'>

const keyRequest = /^(GET|PUT|DELETE) \/kv\/[^/? ]+\//
const operations = { GET: 'get', PUT: 'put', DELETE: 'delete' } as const
const closingHeader = /\r\nconnection: close\r\n/i
const lengthHeader = /\r\ncontent-length: (\d+)\r\n/i
const headBytes = 2048
/** A connection that sends nothing for this long is served without a look. */
const silentMsMax = 1000
/** Node.js discards the body of a refused request without a limit. */
const bodyBytesMax = 64 * 1024
const closingRefusal = closingResponse(queueIsFull)
const refusalBody = JSON.stringify(problemOf(queueIsFull))

/** Refuses a request for a key if the queue is full, and keeps its connection open. Returns whether it has done so. */
export function refuseEarly(
  gateway: Entrance,
  response: ServerResponse,
  requestId: () => string
): boolean {
  const { environment, queue, metrics } = gateway
  if (!queue.isOverloaded) return false
  const { method, url, headers, socket } = response.req
  const connection = connectionOf(socket)
  const { slot, isDraining } = connection
  const operation = operationOf(`${method} ${url}`)
  // The route refuses the other requests. It knows the party of a new token, and the headers that a browser needs.
  const isUsual =
    headers.origin === undefined &&
    headers['transfer-encoding'] === undefined &&
    Number(headers['content-length'] ?? 0) <= bodyBytesMax &&
    hasSameAuthorization(connection, headers.authorization) &&
    !isDraining()
  if (operation === null || !isUsual || !gateway.refuses(slot.party)) return false
  metrics.recordUnread(operation, 503)
  response.writeHead(503, {
    'content-type': problemType,
    'content-length': refusalBody.length,
    'retry-after': '1',
    'request-id': requestId(),
    'x-coordinator': environment.nodeId
  })
  response.end(refusalBody)
  return true
}

/**
 * Looks at the first bytes of a new connection while the node is behind. It ends the connection if its client has left, or
 * if its only request would be refused. Otherwise it calls `serve`.
 */
export function screenConnection(
  gateway: Entrance,
  socket: Socket,
  party: Party,
  serve: () => void
): void {
  const { queue, metrics } = gateway
  const look = async () => {
    const first: Buffer | null = socket.read()
    if (first === null) return void socket.destroy()
    const head = first.toString('latin1', 0, headBytes)
    const operation = operationOf(head)
    if (operation !== null && closingHeader.test(head) && gateway.refuses(party)) {
      metrics.recordUnread(operation, 503)
      // Unread bytes would turn the close into a reset.
      if (!isWhole(head, first.length)) return endWith(socket.resume(), closingRefusal)
      return void socket.write(closingRefusal, () => socket.destroy())
    }
    // The end of a connection becomes visible one poll after its bytes.
    await nextTick()
    await nextTick()
    if (socket.readableEnded || socket.destroyed) {
      queue.noteUnserved()
      metrics.recordUnread(operation ?? 'other', abandonedStatus)
      return void socket.destroy()
    }
    socket.unshift(first)
    serve()
  }
  // The listener's limit on the time of a request covers only the connections that it serves.
  const timer = setTimeout(() => {
    socket.off('readable', onReadable)
    serve()
  }, silentMsMax).unref()
  const onReadable = () => {
    clearTimeout(timer)
    void look()
  }
  socket.on('error', () => {}).once('readable', onReadable)
  socket.once('close', () => clearTimeout(timer))
}

/** Returns the operation of a request for one key by the start of its first line, or null for any other request. */
function operationOf(line: string) {
  const method = keyRequest.exec(line)?.[1] as keyof typeof operations | undefined
  return method === undefined ? null : operations[method]
}

/** Whether a request of `bytes` bytes that begins with `head` has arrived completely. */
function isWhole(head: string, bytes: number): boolean {
  const bodyBytes = head.startsWith('GET') ? 0 : Number(lengthHeader.exec(head)?.[1])
  return bytes === head.indexOf('\r\n\r\n') + 4 + bodyBytes
}
