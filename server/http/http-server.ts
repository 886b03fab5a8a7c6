import { createServer, type IncomingMessage, type RequestListener, type Server } from 'node:http'
import Fastify from 'fastify'
import { unescapePath } from '../../core/escaped-path.ts'
import type { NodeApi } from '../api/node-api.ts'
import type { Gateway } from '../gateway/gateway.ts'
import type { ClientPort } from '../process/client-port.ts'
import type { SupervisorLink } from '../process/supervisor-link.ts'
import { givenContextCharactersMax } from '../quorum/signed-context.ts'
import type { TlsEndpoint } from '../tls/endpoint.ts'
import { parseJsonBodies, refuseUnusedBodies } from './body-parsers.ts'
import { refuseEarly } from './connections/early-refusal.ts'
import { HttpListener } from './connections/http-listener.ts'
import { onClientError } from './connections/malformed-request.ts'
import { afterEarlierRequests } from './connections/pipelining.ts'
import { stalledSocketMs } from './connections/socket-timeout.ts'
import { answerExpectation } from './connections/unread-body.ts'
import { allowOrigins } from './cors.ts'
import { hostCheck } from './cross-origin-checks.ts'
import { guardRoutes, refuseUnrouted } from './guard-routes.ts'
import { HostProcesses } from './host-processes.ts'
import type { App, HttpContext } from './http-context.ts'
import { sendError } from './problem.ts'
import { validateRequests } from './request-validator.ts'
import { registerAboutToStopRoutes } from './routes/about-to-stop.ts'
import { registerAdminRoutes } from './routes/admin.ts'
import { registerAtomicRoute } from './routes/atomic.ts'
import { registerBackupRoutes } from './routes/backups.ts'
import { registerBatchRoute } from './routes/batch.ts'
import { registerBucketRoutes } from './routes/buckets.ts'
import { registerClientRingRoute } from './routes/client-ring.ts'
import { registerCloneRoute } from './routes/clone.ts'
import { registerClusterRoutes } from './routes/cluster-actions.ts'
import { registerCompactRoutes } from './routes/compact.ts'
import { registerConfigRoutes } from './routes/config.ts'
import { registerHealthRoutes } from './routes/health.ts'
import { registerHintAndTreeRoutes } from './routes/hints-and-trees.ts'
import { registerKeyRoutes } from './routes/keys.ts'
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
  readonly sharedPort: ClientPort | null
  /** Stops accepting connections, and gives the requests in flight up to `drainMs` to finish. */
  close(drainMs: number): Promise<void>
}

/** Registers routes of a higher layer, such as the dashboard. */
export type ExtraRoutes = (app: App, http: HttpContext, api: NodeApi) => void

interface HttpServerOptions {
  /** Null if the node serves plain HTTP only. */
  readonly tls: TlsEndpoint | null
  /** Null if the node runs alone. */
  readonly supervisor: SupervisorLink | null
  readonly extraRoutes?: ExtraRoutes
}

/** Percent-encoding turns one byte of a key into at most three characters. */
const charactersPerKeyByte = 3
/** The router accepts keys of this many times the limit, so that their route can say in its error how long they are. */
const routedKeyFactor = 4
/** The head of a request has room for two keys, such as the prefix and the cursor of a listing. */
const keysPerHead = 2
/** The room in the head of a request for everything but keys and the causal context. */
const otherHeadBytes = 16 * 1024
const keepAliveMs = 75_000

/** Serves a node over HTTP. Errors: AnnealError if the address cannot be bound. */
export async function startHttpServer(
  api: NodeApi,
  gateway: Gateway,
  { tls, supervisor, extraRoutes }: HttpServerOptions
): Promise<HttpServer> {
  const { environment } = gateway
  const { nodeId, config } = environment
  const { status } = api
  const http: HttpContext = {
    environment,
    gateway,
    host: new HostProcesses(nodeId, () => status.siblingMembers(), supervisor),
    ringVersion: () => status.clientRing().version,
    checkHost: hostCheck(config, () => status.memberAddresses())
  }
  const app = createApp(http)
  await registerRoutes(app, http, api)
  extraRoutes?.(app, http, api)
  await app.ready()
  const sharedAddress = supervisor?.assignment.sharedHttp ?? null
  const listener = new HttpListener(app.server, gateway, tls, sharedAddress)
  return {
    address: await listener.listen(),
    sharedPort: listener.sharedPort,
    close: (drainMs) => listener.close(drainMs, () => app.close())
  }
}

function createApp(http: HttpContext): App {
  const { nodeId, config } = http.environment
  const noCompiler = (): never => {
    throw new Error('a route was registered without a schema compiler')
  }
  const idOf = requestIds(nodeId)
  return Fastify({
    serverFactory: (route) => createNodeServer(http, route, idOf),
    rewriteUrl: ({ url = '' }) => unescapePath(url),
    genReqId: idOf,
    clientErrorHandler: onClientError,
    frameworkErrors: (error, _request, reply) => refuseUnrouted(http, reply, error),
    return503OnClosing: false,
    // `registerRoutes` sets our own compilers. Without factories, Fastify would still load two copies of Ajv.
    schemaController: {
      compilersFactory: { buildValidator: noCompiler, buildSerializer: noCompiler }
    },
    routerOptions: {
      maxParamLength: config.limits.maxKeyBytes * charactersPerKeyByte * routedKeyFactor
    }
  }).withTypeProvider()
}

/** Returns a server that passes the requests of each connection to `route`, one after the other. */
function createNodeServer(
  { environment, gateway }: HttpContext,
  route: RequestListener,
  idOf: (request: IncomingMessage) => string
): Server {
  const { limits, http } = environment.config
  const encodedKeyBytes = limits.maxKeyBytes * charactersPerKeyByte
  const options = {
    // `checkRequest` refuses a request without a `Host` header, and gives a better error.
    requireHostHeader: false,
    // `HttpListener` enforces these timeouts.
    requestTimeout: 0,
    headersTimeout: 0,
    keepAliveTimeout: keepAliveMs,
    maxHeaderSize: keysPerHead * encodedKeyBytes + givenContextCharactersMax + otherHeadBytes
  }
  const serve: RequestListener = (request, response) =>
    afterEarlierRequests(response, gateway.memory, () => {
      if (!refuseEarly(gateway, response, () => idOf(request))) route(request, response)
    })
  const server = createServer(options, serve).setTimeout(stalledSocketMs + http.defaultTimeoutMs)
  // Without this listener, Node.js refuses an unknown expectation itself, with no body.
  server.on('checkExpectation', serve)
  server.on('checkContinue', (request, response) => {
    answerExpectation(response, limits.maxValueBytes)
    serve(request, response)
  })
  return server
}

/** Registers the steps that every routed request passes, in order, and then the routes. */
async function registerRoutes(app: App, http: HttpContext, api: NodeApi): Promise<void> {
  const { environment, gateway, host } = http
  const { config, release } = environment
  const replicaCount = () => api.status.replicaCount()
  // The error handler comes first, because CORS registers a route, and a route keeps the handler that was set at that time.
  app.setErrorHandler((thrown, _request, reply) => sendError(reply, thrown))
  await allowOrigins(app, config.http.cors.origins)
  guardRoutes(app, http, api.health)
  app.addHook('preClose', async () => gateway.audit.summarize())
  refuseUnknownRoutes(app)
  refuseUnusedBodies(app)
  parseJsonBodies(app, config.limits.maxValueBytes)
  validateRequests(app, replicaCount)
  // Response schemas only document the API. They do not filter responses.
  app.setSerializerCompiler(() => (body) => JSON.stringify(body))
  await registerOpenApi(app, release, replicaCount)
  registerKeyRoutes(app, api.keys, api.watches)
  registerAtomicRoute(app, api.atomic)
  registerListRoutes(app, api)
  registerBatchRoute(app, {
    keys: api.keys,
    runningRequestsMax: config.limits.maxInFlightRequests,
    memory: gateway.memory,
    audit: gateway.audit,
    statistics: gateway.statistics
  })
  registerWatchRoute(app, {
    watches: api.watches,
    health: api.health,
    statistics: gateway.statistics,
    log: environment.log
  })
  registerClientRingRoute(app, api.status)
  registerBucketRoutes(app, api.buckets)
  registerAdminRoutes(app, api.status, api.storage)
  registerAboutToStopRoutes(app, http, api.status)
  registerTokenRoutes(app, environment, api.tokens)
  registerMembershipRoutes(app, api.founding, api.membership)
  registerQuarantineRoutes(app, api.quarantine)
  registerRepairRoutes(app, http, api.repair)
  registerBackupRoutes(app, host, api.backups)
  registerHintAndTreeRoutes(app, api.repair, api.storage)
  registerCompactRoutes(app, host, api.storage)
  registerCloneRoute(app, api.storage, environment.log)
  registerConfigRoutes(app, api.status)
  registerClusterRoutes(app, api.memberActions)
  registerHealthRoutes(app, http, api.health)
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
