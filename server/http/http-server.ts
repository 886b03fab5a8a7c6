import type { IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { Readable } from 'node:stream'
import Fastify, { type FastifyReply } from 'fastify'
import { AnnealError } from '../../core/errors.ts'
import { replicaCount } from '../../ring/replication.ts'
import { formatAddress, parseAddress } from '../config/address.ts'
import type { Config } from '../config/schema.ts'
import type { Node } from '../node/node.ts'
import { connectionsWithin } from '../process/open-file-limit.ts'
import { tokenCharactersMax } from '../requests/context-token.ts'
import { Admission, jsonBytesMax } from './admission.ts'
import { AuditLog } from '../requests/gateway/audit-log.ts'
import { Authenticator } from '../requests/gateway/authenticator.ts'
import { guardRoutes, strangerRefusal } from './guard-routes.ts'
import { parseJsonBodies } from './body-parsers.ts'
import { Drain } from './connections/drain.ts'
import { certificateRefusal, serveHttps } from './connections/https.ts'
import { onClientError } from './connections/malformed-request.ts'
import { afterEarlierRequests } from './connections/pipelining.ts'
import { stalledSocketMs } from './connections/socket-timeout.ts'
import { answerExpectation, discardBody } from './connections/unread-body.ts'
import { fastPath } from './fast-path/fast-path.ts'
import { sendError } from './problem.ts'
import { checkRequest } from './request-checks.ts'
import { RequestMetrics } from '../requests/gateway/request-metrics.ts'
import { validateRequests } from './request-validator.ts'
import { type App, callOf, type HttpContext } from './response.ts'
import { registerAdminRoutes } from './routes/admin.ts'
import { registerBackupRoutes } from './routes/backups.ts'
import { registerBatchRoute } from './routes/batch.ts'
import { registerBucketRoutes } from './routes/buckets.ts'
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
import { hostCheck } from './web-pages.ts'

export interface HttpServer {
  /** The bound address, with the actual port. */
  readonly address: string
  /** Stops accepting connections, and gives the requests in flight up to `drainMs` to finish. */
  close(drainMs: number): Promise<void>
}

/** Registers routes of a higher layer, such as the dashboard. */
export type ExtraRoutes = (app: App, http: HttpContext) => void

/** The clients' share of the open-file limit. Peers get a fifth, and the database the rest. */
const clientsShare = 0.6

/** Serves a node over HTTP. Errors: AnnealError if the address cannot be bound. */
export async function startHttpServer(node: Node, extraRoutes?: ExtraRoutes): Promise<HttpServer> {
  const { config } = node
  const requestId = requestIds(node.id)
  const app: App = Fastify({
    ...serverOptions(config),
    genReqId: requestId,
    clientErrorHandler: onClientError,
    frameworkErrors: (error, request, reply) => {
      request.arrivedMs = performance.now()
      refuse(http, reply, strangerRefusal(http, request) ?? error)
    }
  }).withTypeProvider()
  const { server, routing } = app
  const admission = new Admission(config.limits)
  const http: HttpContext = {
    node,
    admission,
    server,
    checkHost: hostCheck(node),
    authenticator: new Authenticator(node),
    audit: new AuditLog(node.auditLog ?? node.log, node.clock, node.timers),
    requestMetrics: new RequestMetrics(node, admission)
  }
  addHooks(app, http)
  await registerRoutes(app, http)
  extraRoutes?.(app, http)
  if (config.http.fastPath) {
    server.off('request', routing).on('request', fastPath(http, requestId, routing))
  }
  // Without this listener Node.js refuses an unknown expectation itself, with no body.
  server.on('checkExpectation', routing)
  server.on('checkContinue', (request, response) => {
    answerExpectation(response, config.limits.maxValueBytes)
    routing(request, response)
  })
  server.maxConnections = connectionsWithin(clientsShare, config.limits.maxConnections)
  if (node.tls.http !== null) serveHttps(server, node.tls.http)
  const drain = new Drain(app, admission)
  return { address: await listen(app, config.node.http), close: (drainMs) => drain.close(drainMs) }
}

function serverOptions({ limits, http }: Config) {
  const encodedKeyBytes = limits.maxKeyBytes * 3
  const unused = (): never => {
    throw new Error('a route was registered without a schema compiler')
  }
  return {
    bodyLimit: jsonBytesMax(limits),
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
      maxHeaderSize: 2 * encodedKeyBytes + tokenCharactersMax + 16 * 1024
    }
  } as const
}

/** The steps of every routed request, in order. */
function addHooks(app: App, http: HttpContext): void {
  const { node, admission, requestMetrics } = http
  app.decorateRequest('arrivedMs', 0)
  app.addHook('onRequest', (request, reply, done) => {
    request.arrivedMs = performance.now()
    afterEarlierRequests(reply.raw, () => done(certificateRefusal(node, request.raw) ?? undefined))
  })
  guardRoutes(app, http)
  app.addHook('preClose', async () => http.audit.summarize())
  app.addHook('onRequest', (request, _reply, done) => {
    checkRequest(http, request.raw)
    done()
  })
  refuseUnknownRoutes(app)
  app.addHook('preParsing', ({ raw }, _reply, _payload, done) => {
    // Given a content type, Fastify waits for an `end` event, which `optimizeEmptyRequests` omits.
    if (raw.readableEnded && 'content-type' in raw.headers) return done(null, Readable.from([]))
    admission.holdBody(raw)
    done(null, admission.holdChunks(raw))
  })
  parseJsonBodies(app)
  validateRequests(app, () => replicaCount(node.cluster.ring.replication))
  // Response schemas only document the API. They do not filter responses.
  app.setSerializerCompiler(() => (body) => JSON.stringify(body))
  // `onResponse` would not run if the client has disconnected.
  app.addHook('onSend', (request, reply, payload, done) => {
    reply.header('Request-Id', request.id).header('X-Coordinator', node.id)
    if (!app.server.listening) reply.header('Connection', 'close')
    admission.releaseBody(request.raw)
    requestMetrics.record(request.raw, request.arrivedMs, reply.statusCode)
    done(null, payload)
  })
  app.setErrorHandler((thrown, _request, reply) => refuse(http, reply, thrown))
}

function refuse(http: HttpContext, reply: FastifyReply, thrown: unknown): void {
  const call = callOf(reply.hijack())
  void discardBody(call.response, !http.server.listening).then(() => sendError(http, call, thrown))
}

async function registerRoutes(app: App, http: HttpContext): Promise<void> {
  const { node, admission } = http
  await registerOpenApi(app, node)
  await app.register(async (scope) => registerKeyRoutes(scope.withTypeProvider(), http))
  registerListRoutes(app, node, admission)
  registerBatchRoute(app, http)
  registerBucketRoutes(app, node)
  registerAdminRoutes(app, node)
  registerTokenRoutes(app, http)
  registerMembershipRoutes(app, node)
  registerQuarantineRoutes(app, node)
  registerRepairRoutes(app, node)
  registerBackupRoutes(app, node)
  registerHintAndTreeRoutes(app, node)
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
