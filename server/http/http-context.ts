import type { IncomingMessage } from 'node:http'
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox'
import type { Gateway } from '../gateway/gateway.ts'
import type { Node } from '../node/node.ts'
import type { HostProcesses } from './host-processes.ts'

/** A Fastify instance that derives the types of requests from their schemas. */
export type App = Parameters<FastifyPluginAsyncTypebox>[0]

/** The parts that all routes share. */
export interface HttpContext {
  readonly node: Node
  readonly gateway: Gateway
  readonly host: HostProcesses
  /** See `hostCheck`. */
  readonly checkHost: (request: IncomingMessage) => void
}
