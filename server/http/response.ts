import type { OutgoingHttpHeaders } from 'node:http'
import type { FastifyReply } from 'fastify'
import { totalLength } from '../../core/bytes.ts'
import { largeBodyBytes } from './http-call.ts'

/** Headers by their names in lower case. */
export type ResponseHeaders = Record<string, string>

/** A response that is complete before any of it is set on the reply, so that an error on the way leaves no headers behind. */
export interface HttpResponse {
  readonly status: number
  readonly headers: ResponseHeaders
  /** The parts of the body. Joining large parts would copy them. */
  readonly body: readonly Buffer[] | null
}

/**
 * Sends a response. It does not return the reply, because an async handler that returned it would wait for the end of the
 * response, with a dozen listeners on the stream.
 */
export function sendResponse(reply: FastifyReply, { status, headers, body }: HttpResponse): void {
  reply.code(status).headers(headers)
  if (body === null) reply.send()
  else if (totalLength(body) >= largeBodyBytes) sendLargeBody(reply, body)
  else {
    const [first] = body
    const bytes = first !== undefined && body.length === 1 ? first : Buffer.concat(body)
    // Given a plain Buffer, Fastify would replace a stored `Content-Type` that it cannot parse.
    // @ts-expect-error: a serializer may return a Buffer, although Fastify's types allow only a string.
    reply.serializer(() => bytes).send(body)
  }
}

/** Takes a reply over from Fastify, which would pass the body to the socket in one write and hide the client's progress. */
export function sendLargeBody(reply: FastifyReply, parts: readonly Buffer[]): FastifyReply {
  const { call } = reply.request
  const bytes = totalLength(parts)
  const headers = reply.getHeaders() as OutgoingHttpHeaders
  call.countResponse(bytes)
  call.writeHead(reply.statusCode, { ...headers, 'content-length': bytes })
  call.writeBody(parts)
  return reply.hijack()
}
