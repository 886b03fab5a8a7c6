/**
 * Ends requests before the costly parts of the HTTP server see them. A request that Fastify refuses costs a third as much as
 * one that is served, so a node at twice its capacity would have little time for anything else.
 */
import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { setImmediate as nextTick } from 'node:timers/promises'
import { abandonedStatus, partyOf, queueIsFull } from '../../gateway/admission-ticket.ts'
import type { Gateway } from '../../gateway/gateway.ts'
import { takeBuffered } from '../../tls/take-buffered.ts'
import { problemOf, problemType } from '../problem.ts'
import { connectionOf, credentialOn } from './http-connection.ts'
import { closingResponse, endWith } from './malformed-request.ts'

type Entrance = Pick<Gateway, 'environment' | 'authenticator' | 'queue' | 'metrics' | 'refuses'>

const keyRequest = /^(GET|PUT|DELETE) \/kv\/[^/? ]+\//
const operations = { GET: 'get', PUT: 'put', DELETE: 'delete' } as const
const lastRequest = / HTTP\/1\.0\r\n|\r\nconnection: close\r\n/i
const framingHeaders = /(?<=\n)(?:content-length|transfer-encoding).*/gi
const headBytes = 2048
/** Node.js discards the body of a refused request without a limit. */
const bodyBytesMax = 64 * 1024
const closingRefusal = closingResponse(queueIsFull)
const keepingRefusal = closingRefusal.replace('Connection: close\r\n', '')
const refusalBody = JSON.stringify(problemOf(queueIsFull))

/** Refuses a request for a key if the queue is full, and keeps its connection open. Returns whether it has done so. */
export function refuseEarly(
  gateway: Entrance,
  response: ServerResponse,
  requestId: () => string
): boolean {
  const { environment, authenticator, queue, metrics } = gateway
  if (!queue.overload.isPresent) return false
  const { method, url, headers, socket } = response.req
  const connection = connectionOf(socket)
  const { slot, isDraining } = connection
  const operation = operationOf(`${method} ${url}`)
  // The route refuses the other requests. It knows the headers that a browser needs.
  const isUsual =
    headers.origin === undefined &&
    headers['transfer-encoding'] === undefined &&
    Number(headers['content-length'] ?? 0) <= bodyBytesMax &&
    !isDraining()
  if (operation === null || !isUsual) return false
  const identity = authenticator.identify(credentialOn(connection, headers.authorization))
  if (!gateway.refuses(partyOf(identity, slot.party.address))) return false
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
 * Looks at the first bytes of a new connection while the node is delayed, and resolves with whether it should be served. It
 * ends the connection if its client has left. A node that cannot even accept its connections in time refuses a request for a key.
 */
export async function screenConnection(
  { queue, metrics }: Entrance,
  socket: Socket
): Promise<boolean> {
  const { isSwamped } = queue
  socket.on('error', () => {})
  // The socket was accepted in a poll, so the next one reads it.
  await nextTick()
  await nextTick()
  const first = takeBuffered(socket)
  const head = first?.toString('latin1', 0, headBytes) ?? ''
  const operation = operationOf(head)
  if (first !== null && operation !== null && isSwamped) {
    metrics.recordUnread(operation, 503)
    return refuseUnparsed(socket, head, first.length)
  }
  // The end of a connection becomes visible one poll after its bytes.
  if (first !== null) await nextTick()
  if (!socket.readableEnded && !socket.destroyed) {
    if (first !== null) socket.unshift(first)
    return true
  }
  socket.destroy()
  if (first === null) return false
  queue.overload.noteUnserved()
  metrics.recordUnread(operation ?? 'other', abandonedStatus)
  return false
}

/** Refuses the request of `bytes` bytes that begins with `head`. Resolves with whether the connection is still open. */
async function refuseUnparsed(socket: Socket, head: string, bytes: number): Promise<boolean> {
  if (!isWhole(head, bytes)) {
    // Unread bytes would turn the close into a reset.
    endWith(socket.resume(), closingRefusal)
    return false
  }
  const isKept = !lastRequest.test(head)
  socket.write(isKept ? keepingRefusal : closingRefusal)
  // A socket that is destroyed in the tick of a write builds an error, which costs as much as the whole refusal.
  await nextTick()
  if (!isKept || socket.readableEnded) socket.destroy()
  return !socket.destroyed
}

/** Returns the operation of a request for one key by the start of its first line, or null for any other request. */
function operationOf(line: string) {
  const method = keyRequest.exec(line)?.[1] as keyof typeof operations | undefined
  return method === undefined ? null : operations[method]
}

/** Whether `bytes` bytes that begin with `head` are certainly one whole request. Otherwise its rest could be read as another request. */
function isWhole(head: string, bytes: number): boolean {
  const end = head.indexOf('\r\n\r\n')
  const framing = head.slice(0, end).match(framingHeaders)?.join() ?? 'content-length: 0'
  return end > 0 && bytes === end + 4 + Number(/^content-length: (\d+)$/i.exec(framing)?.[1])
}
