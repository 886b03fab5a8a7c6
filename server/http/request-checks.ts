import type { IncomingMessage } from 'node:http'
import { AnnealError } from '../../core/errors.ts'
import type { Role } from '../cluster/access/permissions.ts'
import { noBucket, type Scope } from '../gateway/admission-ticket.ts'
import { clientCertificateProblem } from '../tls/client-certificate.ts'
import { checkOrigin } from './cross-origin-checks.ts'
import type { HttpCall } from './http-call.ts'
import type { HttpContext } from './http-context.ts'
import type { RequestFailure } from './problem.ts'

const probeUrl = /^\/(livez|readyz)(\?|$)/

/**
 * Runs the checks that every request passes before its body is read. Returns the reason why the client may not make the
 * request, or null. Throws if the request is malformed or the node is not ready.
 */
export function refusalOf(
  http: HttpContext,
  call: HttpCall,
  role: Role | 'none',
  scope: Scope
): RequestFailure | null {
  const refusal =
    certificateRefusal(http, call.request) ??
    (role === 'none' ? null : call.ticket.refusal(role, scope))
  if (refusal !== null) return refusal
  checkRequest(http, call.request)
  call.ticket.checkReady()
  return null
}

/** Returns the reason why a client may make no request at all, or null if it is authenticated. */
export function strangerRefusal(
  http: HttpContext,
  { request, ticket }: HttpCall
): RequestFailure | null {
  return certificateRefusal(http, request) ?? ticket.refusal('read', noBucket)
}

/** Returns the refusal of a request that needs a client certificate and has none, and otherwise null. */
function certificateRefusal({ node }: HttpContext, request: IncomingMessage): AnnealError | null {
  const problem = node.config.http.tls.clientAuth ? clientCertificateProblem(request.socket) : null
  if (problem === null || probeUrl.test(request.url ?? '')) return null
  const advice = "send one from the cluster's CA (ANNEAL_CLIENT_CERT and ANNEAL_CLIENT_KEY)"
  return new AnnealError('unauthenticated', `${problem}: ${advice}`)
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
    if (queryAt >= 0 && !probeUrl.test(url)) decodeURIComponent(url.slice(queryAt))
  } catch {
    throw new AnnealError('bad_parameter', 'the query is not percent-encoded UTF-8')
  }
  checkHost(request)
  checkOrigin(request, node.config.http.allowedHosts)
}
