import type { Role } from '../../cluster/access/permissions.ts'
import type { GatewayOperation } from '../../gateway/request-treatments.ts'

/** The role and the buckets that a route requires of an access token. */
export interface RouteAccess {
  /** `none`: the route needs no token. */
  readonly role: Role | 'none'
  /**
   * `path`: the token must match the bucket in the path. `all`: it must not be limited to some buckets. `any`: the route
   * names no bucket, or itself hides the buckets that the token does not match.
   */
  readonly buckets: 'path' | 'all' | 'any'
  readonly operation: GatewayOperation
}

/**
 * The routes that need less than `admin`. A route that is not listed is safe: it needs `admin`.
 *
 * A token with bucket patterns must match the `{bucket}` of a path. It gets no `admin` route without a bucket. Any
 * other route must itself hide the buckets that the token does not match.
 */
const lesserRoles: Readonly<Record<string, RouteAccess['role']>> = {
  'GET /livez': 'none',
  'GET /readyz': 'none',
  'GET /': 'none',
  'GET /metrics': 'metrics',
  'GET /openapi.json': 'read',

  'GET /kv/{bucket}/{key}': 'read',
  'PUT /kv/{bucket}/{key}': 'write',
  'PATCH /kv/{bucket}/{key}': 'write',
  'DELETE /kv/{bucket}/{key}': 'write',
  'POST /kv/{bucket}/{key}/increment': 'write',
  'POST /kv/{bucket}/{key}/touch': 'write',
  'GET /kv/{bucket}': 'read',
  'GET /kv/batch': 'read',
  'GET /watch/{bucket}': 'read',
  // Each operation is checked too.
  'POST /kv/batch': 'read',
  // A call with an operation needs the role `write`.
  'POST /atomic/{bucket}': 'read',
  'GET /ring': 'read',
  'GET /buckets': 'read',
  'GET /buckets/{bucket}': 'read',

  'GET /admin/cluster/quarantine': 'read',
  'GET /admin/cluster/repair/sessions': 'read',
  'GET /admin/events': 'read',
  'GET /admin/hints': 'read',
  'GET /admin/keys/{bucket}/{key}': 'read',
  'GET /admin/load': 'read',
  'GET /admin/quarantine': 'read',
  'GET /admin/repair': 'read',
  'GET /admin/repair/{id}': 'read',
  'GET /admin/ring': 'read',
  'GET /admin/slow': 'read',
  'GET /admin/status': 'read',
  'GET /admin/topology': 'read',
  'GET /admin/topology/plan': 'read',
  'GET /admin/trees': 'read',
  'GET /admin/whoami': 'read'
}

/**
 * The routes below `admin` that reveal something about any bucket. A plan names buckets, and the root of a tree changes
 * with each write.
 */
const namingAnyBucket = new Set(['GET /admin/topology/plan', 'GET /admin/trees'])

/** The routes that the gateway does not treat as `other`. */
const operationByRoute: Readonly<Record<string, GatewayOperation>> = {
  'GET /kv/{bucket}/{key}': 'get',
  'PUT /kv/{bucket}/{key}': 'put',
  'PATCH /kv/{bucket}/{key}': 'patch',
  'DELETE /kv/{bucket}/{key}': 'delete',
  'POST /kv/{bucket}/{key}/increment': 'increment',
  'POST /kv/{bucket}/{key}/touch': 'touch',
  'GET /kv/{bucket}': 'list',
  'GET /kv/batch': 'list',
  'POST /kv/batch': 'batch',
  'POST /atomic/{bucket}': 'atomic',
  'GET /buckets': 'adminScan',
  'GET /watch/{bucket}': 'watch',
  'GET /admin/trees': 'adminScan',
  'POST /admin/tokens': 'changeTokens',
  'DELETE /admin/tokens/{name}': 'changeTokens'
}

/** Returns the access that a route requires. `path` is in Fastify's or OpenAPI's notation. */
export function accessOfRoute(method: string, path: string): RouteAccess {
  const route = `${method === 'HEAD' ? 'GET' : method} ${path.replace(/:(\w+)/g, '{$1}')}`
  // The files of the dashboard hold no data, and it needs them to ask for a token.
  const role = route.startsWith('GET /dashboard/') ? 'none' : (lesserRoles[route] ?? 'admin')
  const listed = operationByRoute[route] ?? 'other'
  const operation = listed === 'get' && method === 'HEAD' ? 'head' : listed
  if (route.includes('{bucket}') || route === 'GET /kv/batch')
    return { role, operation, buckets: 'path' }
  return {
    role,
    operation,
    buckets: role === 'admin' || namingAnyBucket.has(route) ? 'all' : 'any'
  }
}
