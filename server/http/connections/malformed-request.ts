import { STATUS_CODES } from 'node:http'
import type { Socket } from 'node:net'
import { problemOf, problemType, type RequestFailure } from '../problem.ts'
import { connectionOf } from './http-connection.ts'

type ClientError = Error & { code?: string }

const lingerMs = 1000
/** Connections on which earlier requests must be answered before the malformed one. */
const waiting = new WeakSet<Socket>()
const refusalsPerTick = 32
const timedOut: (readonly [ClientError, Socket])[] = []

/** Handles the server's `clientError`. Thousands of requests can time out at once, so their refusals are spread over ticks. */
export function onClientError(thrown: ClientError, socket: Socket): void {
  if (thrown.code !== 'ERR_HTTP_REQUEST_TIMEOUT') return refuseMalformedRequest(thrown, socket)
  // The socket is paused. Otherwise its request could be completed and served meanwhile, and the next one would get the refusal.
  if (timedOut.push([thrown, socket.pause()]) === 1) setImmediate(refuseTimedOut)
}

function refuseTimedOut(): void {
  for (const [thrown, socket] of timedOut.splice(0, refusalsPerTick)) {
    refuseMalformedRequest(thrown, socket.resume())
  }
  if (timedOut.length > 0) setImmediate(refuseTimedOut)
}

/** Responds with a problem document to input that is not valid HTTP, and closes the connection. */
function refuseMalformedRequest(thrown: ClientError, socket: Socket): void {
  // Browsers open connections in advance. An unused one needs no response.
  if (thrown.code === 'ECONNRESET' || !socket.writable || socket.bytesRead === 0) {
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
      refuseMalformedRequest(thrown, socket)
    })
    return
  }
  socket.end(closingResponse(failureOf(thrown)))
  // Closing at once could lose the response, but a client that keeps sending must not stay connected.
  const timer = setTimeout(() => socket.destroy(), lingerMs)
  socket.once('close', () => clearTimeout(timer))
}

/** Returns the whole text of an error response, for a connection that no HTTP parser serves. */
export function closingResponse(failure: RequestFailure): string {
  const problem = problemOf(failure)
  const body = JSON.stringify(problem)
  return (
    `HTTP/1.1 ${problem.status} ${STATUS_CODES[problem.status]}\r\nContent-Type: ${problemType}\r\n` +
    `Content-Length: ${Buffer.byteLength(body)}\r\nConnection: close\r\n\r\n${body}`
  )
}

function failureOf({ code, message }: ClientError): RequestFailure {
  switch (code) {
    case 'HPE_HEADER_OVERFLOW':
      return { code: 'headers_too_large', message: 'the headers are too large' }
    case 'ERR_HTTP_REQUEST_TIMEOUT':
      return { code: 'request_timeout', message: 'the request did not arrive in time' }
    default:
      return { code: 'bad_request', message: `this is not an HTTP request: ${message}` }
  }
}
