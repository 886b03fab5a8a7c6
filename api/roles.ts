import type { Role } from '../core/roles.ts'

/** `none`: the route needs no token. */
export type RouteRole = Role | 'none'

/**
 * The routes that need less than `admin`. A route that is not listed is safe: it needs `admin`.
 *
 * A token with bucket patterns must match the `{bucket}` of a path. It gets no `admin` route without a bucket. Any
 * other route must itself hide the buckets that the token does not match.
 */
const lesserRoles: Readonly<Record<string, RouteRole>> = {
  'GET /livez': 'none',
  'GET /readyz': 'none',
  'GET /': 'none',
  'GET /metrics': 'read',
  'GET /openapi.json': 'read',

  'GET /kv/{bucket}/{key}': 'read',
  'PUT /kv/{bucket}/{key}': 'write',
  'DELETE /kv/{bucket}/{key}': 'write',
  'GET /kv/{bucket}': 'read',
  'GET /kv/batch': 'read',
  // Each operation is checked too.
  'POST /kv/batch': 'read',
  'GET /buckets': 'read',
  'GET /buckets/{bucket}': 'read',

  'GET /admin/events': 'read',
  'GET /admin/hints': 'read',
  'GET /admin/keys/{bucket}/{key}': 'read',
  'GET /admin/load': 'read',
  'GET /admin/quarantine': 'read',
  'GET /admin/repair': 'read',
  'GET /admin/repair/{id}': 'read',
  'GET /admin/ring': 'read',
  'GET /admin/status': 'read',
  'GET /admin/topology': 'read',
  'GET /admin/topology/plan': 'read',
  'GET /admin/trees': 'read'
}

/** The role that a route needs. `path` is in Fastify's or OpenAPI's notation. */
export function roleOfRoute(method: string, path: string): RouteRole {
  const route = `${method === 'HEAD' ? 'GET' : method} ${path.replace(/:(\w+)/g, '{$1}')}`
  // The files of the dashboard hold no data, and it needs them to ask for a token.
  if (route.startsWith('GET /dashboard/')) return 'none'
  return lesserRoles[route] ?? 'admin'
}
