import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { AnnealError } from '../../../core/errors.ts'
import { problemOf, problemType } from '../problem.ts'

const lingerMs = 1000
/** Those of which the end is broken, and answers to what came before are still to be given. */
const waiting = new WeakSet<Socket>()

/** Answers what is not even an HTTP request, in the form of every other error, and hangs up. */
export function refuseMalformedRequest(thrown: Error & { code?: string }, socket: Socket): void {
  // Browsers open connections in advance. Whoever has asked nothing waits for no answer.
  if (thrown.code === 'ECONNRESET' || !socket.writable || socket.bytesRead === 0) {
    socket.destroy()
    return
  }
  if (waiting.has(socket)) return
  // The answer that the socket belongs to; it is its own where the body of that request is what is broken.
  const current: ServerResponse | null | undefined = Reflect.get(socket, '_httpMessage')
  if (current?.req.complete === true) {
    waiting.add(socket)
    current.once('close', () => {
      waiting.delete(socket)
      refuseMalformedRequest(thrown, socket)
    })
    return
  }
  const error = describe(thrown)
  // To import it loads all that it could export, a whole client among them: a tenth of what a node does until it serves.
  const { STATUS_CODES } = process.getBuiltinModule('node:http')
  const body = JSON.stringify(problemOf(error))
  socket.end(
    `HTTP/1.1 ${error.status} ${STATUS_CODES[error.status]}\r\nContent-Type: ${problemType}\r\n` +
      `Content-Length: ${Buffer.byteLength(body)}\r\nConnection: close\r\n\r\n${body}`
  )
  // Whoever goes on sending would keep the room of the request. Closed at once, the answer could be lost on the way.
  const timer = setTimeout(() => socket.destroy(), lingerMs)
  socket.once('close', () => clearTimeout(timer))
}

function describe({ code, message }: Error & { code?: string }): AnnealError {
  switch (code) {
    case 'HPE_HEADER_OVERFLOW':
      return new AnnealError('headers_too_large', 'the headers are too large')
    case 'ERR_HTTP_REQUEST_TIMEOUT':
      return new AnnealError('request_timeout', 'the request did not arrive in time')
    default:
      return new AnnealError('bad_request', `this is not an HTTP request: ${message}`)
  }
}
