import { STATUS_CODES } from 'node:http'
import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import { problemOf, problemType, type RequestFailure } from '../problem.ts'
import { connectionOf } from './http-connection.ts'

type ClientError = Error & { code?: string }

const lingerMs = 1000
/** Connections on which earlier requests must be answered before the malformed one. */
const waiting = new WeakSet<Socket>()
const refusalsPerTick = 32
const overdueSockets: Socket[] = []
const timedOut: RequestFailure = {
  code: 'request_timeout',
  message: 'the request did not arrive in time'
}

const unencodedUrl: RequestFailure = {
  code: 'bad_request',
  message:
    'the URL is malformed: percent-encode the UTF-8 of its key and its parameters, such as ü as %C3%BC and a space as %20'
}

/** Handles the server's `clientError`: an error of the socket, or input that is not valid HTTP. */
export function onClientError({ code, message }: ClientError, socket: Socket): void {
  if (code === 'ECONNRESET') socket.destroy()
  else if (code === 'HPE_HEADER_OVERFLOW')
    refuse(socket, { code: 'headers_too_large', message: 'the headers are too large' })
  // A space ends the URL, and the parser then misses the word HTTP.
  else if (code === 'HPE_INVALID_URL' || message.includes('Expected HTTP/'))
    refuse(socket, unencodedUrl)
  else refuse(socket, { code: 'bad_request', message: `this is not an HTTP request: ${message}` })
}

/** Refuses a request that has not arrived in time. Thousands can time out at once, so the refusals are spread over ticks. */
export function refuseOverdueRequest(socket: Socket): void {
  // Otherwise the request could be completed and served meanwhile, and the next one would get the refusal.
  socket.pause()
  overdueSockets.push(socket)
  if (overdueSockets.length === 1) setImmediate(refuseSomeOverdue)
}

function refuseSomeOverdue(): void {
  // A TLS stream buffers what still arrives. If it resumed, it could feed a parser that Node.js has paused, which throws.
  for (const socket of overdueSockets.splice(0, refusalsPerTick))
    refuse(socket instanceof TLSSocket ? socket : socket.resume(), timedOut)
  if (overdueSockets.length > 0) setImmediate(refuseSomeOverdue)
}

/** Responds with a problem document to a request that no route gets, and closes the connection. */
function refuse(socket: Socket, failure: RequestFailure): void {
  // Browsers open connections in advance. An unused one needs no response.
  if (!socket.writable || socket.bytesRead === 0) {
    socket.destroy()
    return
  }
  if (waiting.has(socket)) return
  // If the request in progress is incomplete, it is itself the malformed one.
  const current = connectionOf(socket).response
  if (current?.req.complete === true) {
    waiting.add(socket)
    current.once('close', () => {
      waiting.delete(socket)
      refuse(socket, failure)
    })
    return
  }
  endWith(socket, closingResponse(failure))
}

/** Sends the last bytes of a connection. */
export function endWith(socket: Socket, response: string): void {
  socket.end(response)
  // Closing at once could lose the response, but a client that keeps sending must not stay connected.
  const timer = setTimeout(() => socket.destroy(), lingerMs)
  socket.once('close', () => clearTimeout(timer))
}

/** Returns the whole text of an error response, for a connection that no HTTP parser serves. */
export function closingResponse(failure: RequestFailure): string {
  const problem = problemOf(failure)
  const body = JSON.stringify(problem)
  const retry = problem.status === 503 ? 'Retry-After: 1\r\n' : ''
  return (
    `HTTP/1.1 ${problem.status} ${STATUS_CODES[problem.status]}\r\nContent-Type: ${problemType}\r\n` +
    `${retry}Content-Length: ${Buffer.byteLength(body)}\r\nConnection: close\r\n\r\n${body}`
  )
}
