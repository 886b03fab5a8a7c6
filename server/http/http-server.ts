import type { IncomingMessage, RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import Fastify from 'fastify'
import { AnnealError } from '../../core/errors.ts'
import { replicaCount } from '../../ring/replication.ts'
import { formatAddress, parseAddress } from '../config/address.ts'
import type { Config } from '../config/schema.ts'
import type { Gateway } from '../gateway/gateway.ts'
import type { Node } from '../node/node.ts'
import type { SharedPort } from '../process/shared-port.ts'
import type { SupervisorLink } from '../process/supervisor-link.ts'
import { givenContextCharactersMax } from '../quorum/signed-context.ts'
import { parseJsonBodies } from './body-parsers.ts'
import { limitConnections } from './connections/connection.ts'
import { Drain } from './connections/drain.ts'
import { serveHttps } from './connections/https.ts'
import { onClientError } from './connections/malformed-request.ts'
import { afterEarlierRequests } from './connections/pipelining.ts'
import { stalledSocketMs } from './connections/socket-timeout.ts'
import { answerExpectation } from './connections/unread-body.ts'
import { hostCheck } from './cross-origin-checks.ts'
import { guardRoutes, refuseUnrouted } from './guard-routes.ts'
import { Host } from './host.ts'
import { describeKeyRoutes, keyHandler } from './kv/key-handler.ts'
import { validateRequests } from './request-validator.ts'
import type { App, HttpContext } from './response.ts'
import { registerAdminRoutes } from './routes/admin.ts'
import { registerBackupRoutes } from './routes/backups.ts'
import { registerBatchRoute } from './routes/batch.ts'
import { registerBucketRoutes } from './routes/buckets.ts'
import { registerClientRingRoute } from './routes/client-ring.ts'
import { registerClusterRoutes } from './routes/cluster-actions.ts'
import { registerCompactRoutes } from './routes/compact.ts'
import { registerHealthRoutes } from './routes/health.ts'
import { registerHintAndTreeRoutes } from './routes/hints-and-trees.ts'
import { registerListRoutes } from './routes/list-keys.ts'
import { registerMembershipRoutes } from './routes/membership.ts'
import { registerOpenApi } from './routes/openapi.ts'
import { registerQuarantineRoutes } from './routes/quarantine.ts'
import { registerRepairRoutes } from './routes/repair.ts'
import { registerTokenRoutes } from './routes/tokens.ts'
import { refuseUnknownRoutes } from './routes/unknown-route.ts'
import { registerWatchRoute } from './routes/watch.ts'

export interface HttpServer {
  /** The bound address, with the actual port. */
  readonly address: string
  /** The port that the processes of the host share, still closed. Null if the node runs alone. */
  readonly sharedPort: SharedPort | null
  /** Stops accepting connections, and gives the requests in flight up to `drainMs` to finish. */
  close(drainMs: number): Promise<void>
}

/** Registers routes of a higher layer, such as the dashboard. */
export type ExtraRoutes = (app: App, http: HttpContext) => void

/** Serves a node over HTTP. Errors: AnnealError if the address cannot be bound. */
export async function startHttpServer(
  node: Node,
  gateway: Gateway,
  extraRoutes?: ExtraRoutes,
  supervisor: SupervisorLink | null = null
): Promise<HttpServer> {
  const { config } = node
  const requestId = requestIds(node.id)
  const app: App = Fastify({
    ...serverOptions(config),
    genReqId: requestId,
    clientErrorHandler: onClientError,
    frameworkErrors: (error, _request, reply) => refuseUnrouted(http, reply, error)
  }).withTypeProvider()
  const { server, routing } = app
  const host = new Host(node, server, supervisor)
  const http: HttpContext = { node, gateway, server, host, requestId, checkHost: hostCheck(node) }
  addHooks(app, http)
  await registerRoutes(app, http)
  extraRoutes?.(app, http)
  const serveKey = keyHandler(http)
  const serve: RequestListener = (request, response) =>
    afterEarlierRequests(response, gateway.memory, () => {
      host.sendAwayIfClosed(response)
      if (!serveKey(response)) routing(request, response)
    })
  server.off('request', routing).on('request', serve)
  // Without this listener Node.js refuses an unknown expectation itself, with no body.
  server.on('checkExpectation', serve)
  server.on('checkContinue', (request, response) => {
    answerExpectation(response, config.limits.maxValueBytes)
    serve(request, response)
  })
  if (node.tls.http !== null) serveHttps(server, node.tls.http)
  limitConnections(server, gateway.connections)
  const drain = new Drain(app, gateway.memory)
  const address = await listen(app, config.node.http)
  return { address, sharedPort: host.sharedPort, close: (drainMs) => drain.close(drainMs) }
}

function serverOptions({ limits, http }: Config) {
  const encodedKeyBytes = limits.maxKeyBytes * 3
  const unused = (): never => {
    throw new Error('a route was registered without a schema compiler')
  }
  return {
    requestTimeout: http.requestTimeoutMs,
    connectionTimeout: stalledSocketMs + http.defaultTimeoutMs,
    keepAliveTimeout: 75_000,
    forceCloseConnections: 'idle',
    return503OnClosing: false,
    // `addHooks` sets our own compilers. Without factories, Fastify would still load two copies of Ajv.
    schemaController: { compilersFactory: { buildValidator: unused, buildSerializer: unused } },
    routerOptions: { maxParamLength: encodedKeyBytes * 4 },
    http: {
      // `checkRequest` requires it, with a better error.
      requireHostHeader: false,
      // A request without a body skips the events of its stream. Node.js 22 ignores this option.
      optimizeEmptyRequests: true,
      headersTimeout: Math.min(10_000, http.requestTimeoutMs),
      connectionsCheckingInterval: Math.ceil(Math.min(1000, http.requestTimeoutMs / 10)),
      maxHeaderSize: 2 * encodedKeyBytes + givenContextCharactersMax + 16 * 1024
    }
  } as const
}

/** Registers the steps that every routed request passes, in order. */
function addHooks(app: App, http: HttpContext): void {
  const { node, gateway } = http
  guardRoutes(app, http)
  app.addHook('preClose', async () => gateway.audit.summarize())
  refuseUnknownRoutes(app)
  parseJsonBodies(app, node.config.limits.maxValueBytes)
  validateRequests(app, () => replicaCount(node.cluster.ring.replication))
  // Response schemas only document the API. They do not filter responses.
  app.setSerializerCompiler(() => (body) => JSON.stringify(body))
}

async function registerRoutes(app: App, http: HttpContext): Promise<void> {
  const { node } = http
  await registerOpenApi(app, node)
  describeKeyRoutes(app)
  registerListRoutes(app, http)
  registerBatchRoute(app, http)
  registerWatchRoute(app, http)
  registerClientRingRoute(app, node)
  registerBucketRoutes(app, node)
  registerAdminRoutes(app, node)
  registerTokenRoutes(app, node)
  registerMembershipRoutes(app, node)
  registerQuarantineRoutes(app, node)
  registerRepairRoutes(app, http)
  registerBackupRoutes(app, http)
  registerHintAndTreeRoutes(app, node)
  registerCompactRoutes(app, http)
  registerClusterRoutes(app, node)
  registerHealthRoutes(app, http)
}

/** Uses the client's request id if it is safe to log, and generates one otherwise. */
function requestIds(nodeId: string): (request: IncomingMessage) => string {
  const prefix = `${nodeId}-${Date.now().toString(36)}-`
  let count = 0
  return ({ headers }) => {
    const given = headers['request-id'] ?? headers['x-request-id']
    if (typeof given === 'string' && /^[!-~]{1,64}$/.test(given)) return given
    return prefix + (count++).toString(36)
  }
}

async function listen(app: App, address: string): Promise<string> {
  const { host, port } = parseAddress(address)
  await app.listen({ host, port, backlog: 4096 }).catch((error: NodeJS.ErrnoException) => {
    const isInUse = error.code === 'EADDRINUSE'
    const why = isInUse ? 'the address is in use by another process' : error.message
    throw new AnnealError('internal', `cannot listen for HTTP on ${address}: ${why}`, {}, error)
  })
  return formatAddress({ host, port: (app.server.address() as AddressInfo).port })
}
