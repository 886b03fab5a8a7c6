import type { IncomingMessage } from 'node:http'
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox'
import type { Node } from '../node/node.ts'
import type { Gateway } from '../requests/gateway/gateway.ts'
import type { Call } from './call.ts'

/** A Fastify instance that derives the types of requests from their schemas. */
export type App = Parameters<FastifyPluginAsyncTypebox>[0]

/** The parts that all routes share. */
export interface HttpContext {
  readonly node: Node
  readonly gateway: Gateway
  readonly requestId: (request: IncomingMessage) => string
  readonly checkHost: (request: IncomingMessage) => void
  readonly server: { readonly listening: boolean }
}

/** Alternating header names and values. */
export type FlatHeaders = string[]

export interface HttpResponse {
  readonly status: number
  readonly headers: FlatHeaders
  readonly body: Buffer | null
}

const smallBodyBytesMax = 8 * 1024

/**
 * Sends a response without Fastify, and ends its call. A route must call `reply.hijack()`.
 *
 * Errors: throws before anything is sent if a header has an invalid character.
 */
export function send(http: HttpContext, call: Call, { status, headers, body }: HttpResponse): void {
  const { response } = call
  headers.push('request-id', call.id)
  if (!http.server.listening) headers.push('connection', 'close')
  if (body !== null) headers.push('content-length', String(body.length))
  response.writeHead(status, headers)
  call.finish(status)
  if (body === null) response.end()
  else if (body.length > smallBodyBytesMax) response.end(body)
  // Node.js joins a string with the headers into one write. A buffer takes a slower writev.
  else response.end(body.toString('latin1'), 'latin1')
}
