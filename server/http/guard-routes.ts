import type { FastifyRequest } from 'fastify'
import { AnnealError } from '../../core/errors.ts'
import { problems } from '../../core/schema-parts.ts'
import { checkAllBuckets, checkGrant, type Grant } from '../cluster/access/grant.ts'
import { certificateRefusal } from './connections/https.ts'
import { type App, callOf, type HttpContext } from './response.ts'
import { accessOfRoute, type RouteAccess } from './schemas/roles.ts'
import { type Authenticator, isRejection } from '../requests/gateway/authenticator.ts'

declare module 'fastify' {
  interface FastifyRequest {
    /** What the sender may do. Not set on routes that need no token. */
    grant: Grant
    /** Further fields for the audit line, without secrets. Set on administrative actions. */
    audited: object
  }
  interface FastifyContextConfig {
    access?: RouteAccess
  }
}

/** Without a token, a client does not even learn which routes exist. */
const unknownRoute: RouteAccess = { role: 'read', buckets: 'any' }

/** Gives every later route its role, shows that in the OpenAPI document, and enforces it before the body is read. */
export function guardRoutes(app: App, { node, authenticator, audit }: HttpContext): void {
  app.decorateRequest('grant')
  app.decorateRequest('audited')
  app.addHook('onRoute', (route) => {
    const isOpen = route.url === '/metrics' && !node.config.http.auth.metrics
    const needed = accessOfRoute(String(route.method), route.url)
    const access: RouteAccess = isOpen ? { ...needed, role: 'none' } : needed
    route.config = { ...route.config, access }
    route.schema = { ...route.schema, ...documented(access, route.schema?.response) }
  })
  app.addHook('onRequest', (request, reply, done) => {
    const { role, buckets } = request.routeOptions.config.access ?? unknownRoute
    if (role === 'none') return done()
    const grant = grantOf(authenticator, request)
    checkGrant(grant, role, buckets === 'path' ? bucketOf(request) : undefined)
    if (buckets === 'all') checkAllBuckets(grant)
    request.grant = grant
    if (role === 'admin' && request.method !== 'GET' && request.method !== 'HEAD') {
      request.audited = {}
      audit.action(callOf(reply), grant.name, request.audited)
    }
    done()
  })
  // Otherwise a thief could hold a body back, even an empty one, and have the call applied after the revocation.
  app.addHook('preHandler', (request, _reply, done) => {
    if (request.grant !== undefined) grantOf(authenticator, request)
    done()
  })
}

/** The refusal of a request that the router rejects before any hook runs; null if its sender is known. */
export function strangerRefusal(http: HttpContext, { raw }: FastifyRequest): AnnealError | null {
  const identity = http.authenticator.identify(raw)
  const refusal = isRejection(identity) ? new AnnealError(identity.code, identity.message) : null
  return certificateRefusal(http.node, raw) ?? refusal
}

function grantOf(authenticator: Authenticator, { raw }: FastifyRequest): Grant {
  const identity = authenticator.identify(raw)
  if (isRejection(identity)) throw new AnnealError(identity.code, identity.message)
  return identity
}

/** `GET /kv/batch` has its bucket in the path, but not as a parameter. */
function bucketOf({ params }: FastifyRequest): string {
  return (params as { bucket?: string }).bucket ?? 'batch'
}

function documented({ role, buckets }: RouteAccess, responses: unknown): object {
  if (role === 'none') return { 'x-role': role, security: [] }
  const refusals = problems('unauthenticated', 'forbidden', 'not_ready')
  const response = Object.assign(refusals, responses)
  return { 'x-role': role, 'x-buckets': buckets, security: [{ token: [role] }], response }
}
