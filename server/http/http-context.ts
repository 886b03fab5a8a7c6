import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox'
import type { NodeEnvironment } from '../api/environment.ts'
import type { Gateway } from '../gateway/gateway.ts'
import type { HostProcesses } from './host-processes.ts'

/** A Fastify instance that derives the types of requests from their schemas. */
export type App = Parameters<FastifyPluginAsyncTypebox>[0]

/** The parts of the HTTP server that every request needs. The operations of the node are in `server/api`. */
export interface HttpContext {
  readonly environment: NodeEnvironment
  readonly gateway: Gateway
  readonly host: HostProcesses
  /** Returns the version of the ring that clients cache. */
  readonly ringVersion: () => string
  /** Refuses a `Host` header that a web site could own. Errors: `forbidden`. */
  readonly checkHost: (host: string) => void
}
