import type { FastifyReply, FastifyRequest } from 'fastify'
import { AnnealError } from '../../core/errors.ts'
import { problems } from '../../core/schema-parts.ts'
import type { HealthApi } from '../api/health-api.ts'
import type { Grant } from '../cluster/access/permissions.ts'
import { everyBucket, noBucket, type Scope } from '../gateway/admission-ticket.ts'
import { HttpCall, largeBodyBytes } from './http-call.ts'
import type { App, HttpContext } from './http-context.ts'
import { sendCommandError, sendError } from './problem.ts'
import { authorizeCall, checkRequest } from './request-checks.ts'
import { sendLargeBody } from './response.ts'
import { atomicPath } from './schemas/atomic.ts'
import { keyPath } from './schemas/keys.ts'
import { accessOfRoute, type RouteAccess } from './schemas/route-roles.ts'
import { conditionsCheckOf } from './unkept-conditions.ts'

declare module 'fastify' {
  interface FastifyRequest {
    call: HttpCall
    /** What the client may do. Not set on routes that need no token. */
    grant: Grant
    /** Further fields for the audit line, without secrets. Set on administrative actions. */
    audited: object
  }
  interface FastifyContextConfig {
    /** False keeps `@fastify/cors` away from the route. */
    cors?: boolean
    rules?: RouteRules
    /** Returns the number of single requests that a body combines, or null if it is one request. The body has not been validated yet. */
    countParts?: (body: unknown) => number | null
    /** The handler itself reads the body, and then calls `HttpCall.start`. */
    startsInHandler?: boolean
  }
}

/** How the requests of one route are checked. It is worked out once, when the route is registered. */
interface RouteRules {
  readonly access: RouteAccess
  /** A new node without seeds founds its cluster within seconds, so the first requests of an application wait instead of failing. */
  readonly waitsForCluster: boolean
  /** The route is an administrative action, which the audit log records. */
  readonly isAction: boolean
  /** The route changes something, and cannot honour an `Idempotency-Key`. */
  readonly refusesIdempotencyKey: boolean
  readonly checkConditions: ReturnType<typeof conditionsCheckOf>
  /** See `recordRoutes`. */
  readonly showsRecords: boolean
}

/** Without an access token, a client does not even learn which routes exist. */
const unknownRoute: RouteRules = {
  access: { role: 'read', buckets: 'any', operation: 'other' },
  waitsForCluster: true,
  isAction: false,
  refusesIdempotencyKey: false,
  checkConditions: () => {},
  showsRecords: false
}

/** The routes that show this node's copy of the cluster's records. It needs no quorum, and so may be outdated. */
const recordRoutes = /^\/(buckets|admin\/(tokens|topology|ring))\b/

/**
 * Passes the requests of every route registered later through the gateway, and shows the route's role in the OpenAPI
 * document.
 */
export function guardRoutes(app: App, http: HttpContext, health: HealthApi): void {
  const { auth } = http.environment.config.http
  for (const name of ['call', 'grant', 'audited']) app.decorateRequest(name)
  app.addHook('onRoute', (route) => {
    const isOpen = route.url === '/metrics' && (auth.rootTokenFile === null || !auth.metrics)
    const needed = accessOfRoute(String(route.method), route.url)
    const access: RouteAccess = isOpen ? { ...needed, role: 'none' } : needed
    // Metrics name buckets and tokens, so no page may read them while they need no token.
    const rules = rulesOf(String(route.method), route.url, access)
    route.config = { ...route.config, rules, cors: !isOpen }
    route.schema = { ...route.schema, ...documented(access, route.schema?.response) }
    // Probes bypass admission, because refusing one would get a busy node restarted.
    if (access.role !== 'none' && !route.config.startsInHandler)
      route.preHandler = [admit, route.preHandler ?? []].flat()
  })
  app.addHook('onRequest', (request, reply, done) => {
    const rules = request.routeOptions.config.rules ?? unknownRoute
    const { operation } = rules.access
    request.call = new HttpCall(http, request, reply.raw, operation, chosenTimeoutOf(request))
    // A browser sends no access token with a preflight. Without a call of `done`, the request ends here.
    if (request.method === 'OPTIONS' && reply.hasHeader('access-control-allow-methods')) {
      reply.code(204).send()
      return
    }
    const check = () => {
      checkHead(request, rules)
      if (rules.showsRecords && health.isCutOff()) reply.header('X-Cut-Off', 'true')
    }
    if (rules.waitsForCluster && health.clusterId() === null) {
      health.started.then(check).then(() => done(), done)
      return
    }
    check()
    done()
  })
  // `onResponse` would not run if the client has disconnected.
  app.addHook('onSend', ({ call }, reply, payload, done) => {
    if (
      (typeof payload === 'string' || Buffer.isBuffer(payload)) &&
      payload.length >= largeBodyBytes
    ) {
      // Without a call of `done`, Fastify sends nothing.
      sendLargeBody(reply, [Buffer.isBuffer(payload) ? payload : Buffer.from(payload)])
      return
    }
    const headers = call.commonHeaders()
    for (const name in headers) if (!reply.hasHeader(name)) reply.header(name, headers[name])
    if (typeof payload === 'string' || Buffer.isBuffer(payload))
      call.ticket.noteBytes(Buffer.byteLength(payload))
    call.finish(reply.statusCode)
    done(null, payload)
  })
}

function rulesOf(method: string, url: string, access: RouteAccess): RouteRules {
  const isRead = method === 'GET' || method === 'HEAD'
  return {
    access,
    waitsForCluster: access.role !== 'none' && !url.startsWith('/admin'),
    isAction: access.role === 'admin' && !isRead,
    refusesIdempotencyKey: !isRead && !url.startsWith(keyPath) && url !== atomicPath,
    checkConditions: conditionsCheckOf(method, url),
    showsRecords: method === 'GET' && recordRoutes.test(url)
  }
}

/** Authorises a request, checks its head, and counts it. Throws the reason for a refusal. */
function checkHead(request: FastifyRequest, rules: RouteRules): void {
  const { access, isAction, refusesIdempotencyKey } = rules
  const { call } = request
  const { role, buckets } = access
  const scope = scopeOf(request, buckets)
  if (isAction && call.ticket.authorize('admin', scope) === null) auditWhenClosed(request)
  const refusal = authorizeCall(call, role, scope)
  if (refusal !== null) throw refusal
  checkRequest(call)
  const overload = call.ticket.checkQueue()
  if (overload !== null) throw overload
  if (refusesIdempotencyKey && 'idempotency-key' in call.request.headers) {
    const message =
      'only a write of consistent keys can honour an Idempotency-Key, so nothing was changed: leave the header out. In a batch, give each operation an idempotencyKey'
    throw new AnnealError('idempotency_unsupported', message)
  }
  rules.checkConditions(call.request.headers)
  if (role !== 'none') {
    request.grant = call.ticket.grant
    call.ticket.charge(1)
  }
  if (typeof scope === 'string') call.http.gateway.countBucket(scope)
}

/** Answers a request that the router rejects before any hook runs. Only an authenticated client learns the reason. */
export function refuseUnrouted(http: HttpContext, reply: FastifyReply, error: Error): void {
  const { request } = reply
  request.call = new HttpCall(http, request, reply.raw, 'other')
  // The path may be that of a consistent key.
  const send = /^\/(kv|atomic)\//.test(request.url) ? sendCommandError : sendError
  send(reply, authorizeCall(request.call, 'read', noBucket) ?? error)
}

/** Reads `timeout` before the query is validated, because the waits for the body and for admission count against it. */
function chosenTimeoutOf({ query }: FastifyRequest): number | undefined {
  const timeoutMs = Number((query as { timeout?: unknown }).timeout)
  return timeoutMs >= 1 ? timeoutMs : undefined
}

function admit({ call }: FastifyRequest): Promise<void> {
  return call.start(0)
}

function scopeOf({ params }: FastifyRequest, buckets: RouteAccess['buckets']): Scope {
  if (buckets !== 'path') return buckets === 'all' ? everyBucket : noBucket
  // `GET /kv/batch` has its bucket in the path, but not as a parameter.
  return (params as { bucket?: string }).bucket ?? 'batch'
}

/** Logs an administrative action when it ends, with the fields that its route has added by then. */
function auditWhenClosed(request: FastifyRequest): void {
  const { call } = request
  const { response } = call
  request.audited = {}
  const write = () => {
    const status = response.headersSent ? response.statusCode : null
    call.http.gateway.audit.action(call, call.ticket.tokenName, status, request.audited)
  }
  if (response.closed) write()
  else response.once('close', write)
}

function documented({ role, buckets }: RouteAccess, responses: unknown): object {
  if (role === 'none') return { 'x-role': role, security: [] }
  const refusals = problems('unauthenticated', 'forbidden', 'rate_limited', 'not_ready')
  const response = Object.assign(refusals, responses)
  return { 'x-role': role, 'x-buckets': buckets, security: [{ token: [role] }], response }
}
