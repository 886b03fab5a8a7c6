import type { IncomingMessage, ServerResponse } from 'node:http'
import type { FastifyReply, FastifyRequest } from 'fastify'
import { valueBytesCeiling } from '../../../core/limits.ts'

/**
 * Takes in and throws away what a client is still sending although its request has been refused. To hang up on it
 * instead would reset the connection, and the client would most often see that and never the answer that says why.
 * A client that sends more than the largest value that any cluster takes is hung up on all the same.
 *
 * Where the connection is closed with the answer, as the client wants it or since the node stops (`isLast`), that has to wait
 * for the promise; null where it need not.
 */
export function discardRest(
  { raw }: FastifyRequest,
  reply: FastifyReply,
  isLast: boolean
): Promise<void> | null {
  reply.removeHeader('Connection')
  if (raw.complete || raw.destroyed) return null
  if (unsent.has(raw)) {
    // Whatever came next on this connection would be taken for the body.
    reply.header('Connection', 'close')
    return null
  }
  raw.unpipe()
  let bytes = 0
  raw.on('data', (chunk: Buffer) => {
    bytes += chunk.length
    if (bytes > valueBytesCeiling) raw.destroy()
  })
  // The client is free to hang up first.
  raw.on('error', () => {})
  raw.resume()
  if (reply.raw.shouldKeepAlive && !isLast) return null
  return new Promise((resolve) => {
    raw.once('end', resolve)
    raw.once('close', resolve)
  })
}

/** Requests whose clients wait with the body to be told to go on, and are not. */
const unsent = new WeakSet<IncomingMessage>()

/** A client that asks before it sends (`Expect: 100-continue`) is told to go on, unless its value is going to be refused. */
export function answerExpectation(
  request: IncomingMessage,
  response: ServerResponse,
  maxValueBytes: number
): void {
  const isTooLarge = Number(request.headers['content-length'] ?? 0) > maxValueBytes
  if (request.method === 'PUT' && isTooLarge) unsent.add(request)
  else response.writeContinue()
}
