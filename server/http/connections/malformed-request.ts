import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { AnnealError } from '../../../core/errors.ts'
import { problemOf, problemType } from '../problem.ts'

type ClientError = Error & { code?: string }

const lingerMs = 1000
/** Connections on which earlier requests must be answered before the malformed one. */
const waiting = new WeakSet<Socket>()
const refusalsPerTick = 32
const timedOut: (readonly [ClientError, Socket])[] = []

/** Handles the server's `clientError`. Thousands of requests can time out at once, so their refusals are spread over ticks. */
export function onClientError(thrown: ClientError, socket: Socket): void {
  if (thrown.code !== 'ERR_HTTP_REQUEST_TIMEOUT') return refuseMalformedRequest(thrown, socket)
  // Otherwise the request could be completed and served meanwhile, and the next one would get the refusal.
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
  // The response in progress. If its request is incomplete, that request is the malformed one.
  const current: ServerResponse | null | undefined = Reflect.get(socket, '_httpMessage')
  if (current?.req.complete === true) {
    waiting.add(socket)
    current.once('close', () => {
      waiting.delete(socket)
      refuseMalformedRequest(thrown, socket)
    })
    return
  }
  socket.end(closingResponse(describe(thrown)))
  // Closing at once could lose the response, but a client that keeps sending must not stay connected.
  const timer = setTimeout(() => socket.destroy(), lingerMs)
  socket.once('close', () => clearTimeout(timer))
}

/** Returns the whole text of an error response, for a connection that no HTTP parser serves. */
export function closingResponse(error: AnnealError): string {
  // An ES import of node:http also loads its lazy exports, which adds a tenth to the start time.
  const { STATUS_CODES } = process.getBuiltinModule('node:http')
  const body = JSON.stringify(problemOf(error))
  return (
    `HTTP/1.1 ${error.status} ${STATUS_CODES[error.status]}\r\nContent-Type: ${problemType}\r\n` +
    `Content-Length: ${Buffer.byteLength(body)}\r\nConnection: close\r\n\r\n${body}`
  )
}

function describe({ code, message }: ClientError): AnnealError {
  switch (code) {
    case 'HPE_HEADER_OVERFLOW':
      return new AnnealError('headers_too_large', 'the headers are too large')
    case 'ERR_HTTP_REQUEST_TIMEOUT':
      return new AnnealError('request_timeout', 'the request did not arrive in time')
    default:
      return new AnnealError('bad_request', `this is not an HTTP request: ${message}`)
  }
}
