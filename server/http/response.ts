import type { IncomingMessage, ServerResponse } from 'node:http'
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox'
import type { Gateway } from '../gateway/gateway.ts'
import type { Node } from '../node/node.ts'
import type { Call } from './call.ts'
import { otherRingVersion } from './client-ring.ts'
import type { Host } from './host.ts'

/** A Fastify instance that derives the types of requests from their schemas. */
export type App = Parameters<FastifyPluginAsyncTypebox>[0]

/** The parts that all routes share. */
export interface HttpContext {
  readonly node: Node
  readonly gateway: Gateway
  readonly requestId: (request: IncomingMessage) => string
  readonly checkHost: (request: IncomingMessage) => void
  readonly server: { readonly listening: boolean }
  readonly host: Host
}

/** Alternating header names and values. */
export type FlatHeaders = string[]

export interface HttpResponse {
  readonly status: number
  readonly headers: FlatHeaders
  /** A list is sent part by part, which saves a copy. */
  readonly body: Buffer | readonly Buffer[] | null
}

const smallBodyBytesMax = 8 * 1024
/** How many bytes a body may keep in memory beside its own. */
const sharedBytesMax = 16 * 1024

/**
 * Sends a response without Fastify, and ends its call. A route must call `reply.hijack()`.
 *
 * Errors: throws before anything is sent if a header has an invalid character.
 */
export function send(http: HttpContext, call: Call, { status, headers, body }: HttpResponse): void {
  const { response } = call
  headers.push('request-id', call.id)
  const ringVersion = otherRingVersion(http.node.cluster, call.request)
  if (ringVersion !== null) headers.push('x-ring-version', ringVersion)
  if (!http.server.listening) headers.push('connection', 'close')
  if (body !== null) headers.push('content-length', String(lengthOf(body)))
  response.writeHead(status, headers)
  call.finish(status)
  if (body === null) response.end()
  else if (!Buffer.isBuffer(body)) sendParts(response, body)
  else if (body.length > smallBodyBytesMax) response.end(unshared(body))
  // Node.js joins a string with the headers into one write. A buffer takes a slower writev.
  else response.end(body.toString('latin1'), 'latin1')
}

/** Copies a body that is a part of a larger buffer, such as a range. A slow client would keep all of that buffer in memory. */
function unshared(body: Buffer): Buffer {
  return body.buffer.byteLength > body.length + sharedBytesMax ? Buffer.from(body) : body
}

export function lengthOf(body: Buffer | readonly Buffer[]): number {
  return Buffer.isBuffer(body) ? body.length : body.reduce((sum, { length }) => sum + length, 0)
}

function sendParts(response: ServerResponse, parts: readonly Buffer[]): void {
  response.cork()
  for (const part of parts) response.write(part)
  response.end()
}
