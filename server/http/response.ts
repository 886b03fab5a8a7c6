import type { IncomingMessage, ServerResponse } from 'node:http'
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox'
import type { FastifyReply } from 'fastify'
import type { Node } from '../node/node.ts'
import type { Admission } from './admission.ts'
import type { AuditLog } from '../requests/gateway/audit-log.ts'
import type { Authenticator } from '../requests/gateway/authenticator.ts'
import type { RequestMetrics } from '../requests/gateway/request-metrics.ts'

/** A Fastify instance that derives the types of requests from their schemas. */
export type App = Parameters<FastifyPluginAsyncTypebox>[0]

/** The parts that all routes share. */
export interface HttpContext {
  readonly node: Node
  readonly admission: Admission
  readonly authenticator: Authenticator
  readonly audit: AuditLog
  readonly requestMetrics: RequestMetrics
  readonly checkHost: (request: IncomingMessage) => void
  readonly server: { readonly listening: boolean }
}

/** One request and its response, from a route or from the fast path. */
export interface Call {
  readonly id: string
  /** When the headers arrived, by `performance.now()`. */
  readonly arrivedMs: number
  readonly request: IncomingMessage
  readonly response: ServerResponse
}

declare module 'fastify' {
  interface FastifyRequest {
    arrivedMs: number
  }
}

export function callOf({ request, raw }: FastifyReply): Call {
  return { id: request.id, arrivedMs: request.arrivedMs, request: request.raw, response: raw }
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
 * Sends a response without Fastify, and counts it. A route must call `reply.hijack()` afterwards.
 *
 * Errors: throws before anything is sent if a header has an invalid character.
 */
export function send(http: HttpContext, call: Call, { status, headers, body }: HttpResponse): void {
  const { request, response } = call
  headers.push('request-id', call.id)
  if (!http.server.listening) headers.push('connection', 'close')
  if (body !== null) headers.push('content-length', String(body.length))
  response.writeHead(status, headers)
  http.admission.releaseBody(request)
  http.requestMetrics.record(request, call.arrivedMs, status)
  if (body === null) response.end()
  else if (body.length > smallBodyBytesMax) response.end(body)
  // Node.js joins a string with the headers into one write. A buffer takes a slower writev.
  else response.end(body.toString('latin1'), 'latin1')
}
