import type { ServerResponse } from 'node:http'
import type { FastifyReply } from 'fastify'
import type { Node } from '../node/node.ts'
import type { Admission } from './admission.ts'
import type { AnsweredRequests, AskedRequest } from './request-metrics.ts'

/** What requests about data are answered with the help of. */
export interface DataRoutes {
  readonly node: Node
  readonly admission: Admission
  readonly answered: AnsweredRequests
  /** Whether clients may go on using their connections. */
  readonly isListening: () => boolean
}

/** Names and values of headers in turn, the names in lower case. */
export type FlatHeaders = string[]

export interface SmallAnswer {
  readonly status: number
  readonly headers: FlatHeaders
  readonly body: Buffer | null
}

/**
 * Of every answer to a read. A cache asks again each time, or it would answer a read with a `Causal-Context` from what it
 * has. And whoever may write a value could write a page, which in a browser would act for an operator who looks at it.
 */
export const valueHeaders = [
  ...['cache-control', 'no-cache'],
  ...['content-security-policy', 'sandbox'],
  ...['x-content-type-options', 'nosniff']
] as const

/** Bodies up to this size go out in one piece with their head. */
export const smallBodyBytesMax = 8 * 1024

/**
 * Answers past the framework, whose hooks and header objects cost more than all the rest of a small answer: this adds
 * what they would have. Head and body in one string are one write to the socket; a buffer behind a head takes a writev,
 * which costs as much as a small read. In latin1 each character is one byte of the body.
 *
 * Errors: throws what Node.js throws for characters that no header can have, and nothing has been sent.
 */
export function writeSmall(
  response: ServerResponse,
  request: AskedRequest,
  { status, headers, body }: SmallAnswer,
  { answered, isListening }: DataRoutes
): void {
  headers.push('request-id', request.id)
  // To a write there is nothing that could be kept, or opened.
  if (status !== 204) headers.push(...valueHeaders)
  if (!isListening()) headers.push('connection', 'close')
  if (body !== null) headers.push('content-length', String(body.length))
  response.writeHead(status, headers)
  answered.answered(request, status)
  if (body === null) response.end()
  else response.end(body.toString('latin1'), 'latin1')
}

/** As `writeSmall`, to a request that the framework has taken. */
export function sendSmall(
  reply: FastifyReply,
  answer: SmallAnswer,
  routes: DataRoutes
): FastifyReply {
  writeSmall(reply.raw, reply.request, answer, routes)
  routes.admission.releaseBody(reply.request)
  return reply.hijack()
}
