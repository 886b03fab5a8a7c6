import type { IncomingMessage } from 'node:http'
import { AnnealError } from '../../core/errors.ts'
import type { Role } from '../cluster/access/permissions.ts'
import { noBucket, type Scope } from '../gateway/admission-ticket.ts'
import type { Call } from './call.ts'
import { certificateRefusal } from './connections/https.ts'
import { checkOrigin } from './cross-origin-checks.ts'
import type { Failure } from './problem.ts'
import type { HttpContext } from './response.ts'

/**
 * Runs the checks that every request passes before its body is read. Returns the reason why the client may not make the
 * request, or null. Throws if the request is malformed or the node is not ready.
 */
export function admit(
  http: HttpContext,
  call: Call,
  role: Role | 'none',
  scope: Scope
): Failure | null {
  const refusal =
    certificateRefusal(http.node, call.request) ??
    (role === 'none' ? null : call.ticket.refusal(role, scope))
  if (refusal !== null) return refusal
  checkRequest(http, call.request)
  call.ticket.checkReady()
  return null
}

/** Returns the reason why a client may make no request at all, or null if it is authenticated. */
export function strangerRefusal({ node }: HttpContext, { request, ticket }: Call): Failure | null {
  return certificateRefusal(node, request) ?? ticket.refusal('read', noBucket)
}

function checkRequest({ node, checkHost }: HttpContext, request: IncomingMessage): void {
  const { headers, httpVersion, url = '' } = request
  const { host, expect, 'transfer-encoding': encoding } = headers
  if (host === undefined && httpVersion === '1.1') {
    throw new AnnealError('bad_request', 'the request has no Host header, which HTTP/1.1 requires')
  }
  if (expect !== undefined && expect.toLowerCase() !== '100-continue') {
    throw new AnnealError('expectation_failed', 'Expect supports only 100-continue')
  }
  if (encoding !== undefined && encoding.toLowerCase() !== 'chunked') {
    throw new AnnealError('bad_request', 'Transfer-Encoding supports only chunked')
  }
  const queryAt = url.indexOf('?')
  try {
    // Refusing a probe would get a healthy node restarted.
    if (queryAt >= 0 && !/^\/(livez|readyz)\?/.test(url)) decodeURIComponent(url.slice(queryAt))
  } catch {
    throw new AnnealError('bad_parameter', 'the query is not percent-encoded UTF-8')
  }
  checkHost(request)
  checkOrigin(request, node.config.http.allowedHosts)
}
