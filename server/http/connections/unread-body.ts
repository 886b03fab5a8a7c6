import type { IncomingMessage, ServerResponse } from 'node:http'
import { valueBytesCeiling } from '../../../core/limits.ts'
import { connectionOf } from './http-connection.ts'

/** Requests whose client waits for a `100 Continue` that it will not get. */
const withheld = new WeakSet<IncomingMessage>()

/** Answers `Expect: 100-continue`, unless the value is going to be refused as too large. */
export function answerExpectation(response: ServerResponse, maxValueBytes: number): void {
  const { method, url, headers } = response.req
  const isTooLarge = Number(headers['content-length'] ?? 0) > maxValueBytes
  if (method === 'PUT' && url?.startsWith('/kv/') && isTooLarge) withheld.add(response.req)
  else response.writeContinue()
}

/**
 * Discards the rest of a refused request's body, up to the largest value that any cluster accepts. Closing the
 * connection instead would reset it, and the client would usually not see the error.
 *
 * Resolves when the response may be sent: at once, or at the end of the body if the response closes the connection.
 */
export async function discardBody(response: ServerResponse): Promise<void> {
  const request = response.req
  if (request.complete || request.destroyed) return
  if (withheld.has(request)) {
    // The next request on this connection would be parsed as the body.
    response.setHeader('connection', 'close')
    return
  }
  let bytes = 0
  request.on('data', (chunk: Buffer) => {
    bytes += chunk.length
    if (bytes > valueBytesCeiling) request.destroy()
  })
  // The client may disconnect first.
  request.on('error', () => {})
  request.resume()
  if (response.shouldKeepAlive && !connectionOf(request.socket).isDraining()) return
  await new Promise((resolve) => request.once('end', resolve).once('close', resolve))
}
