import { AnnealError } from '../../core/errors.ts'
import type { Role } from '../cluster/access/permissions.ts'
import type { Scope } from '../gateway/admission-ticket.ts'
import { clientCertificateProblem } from '../tls/client-certificate.ts'
import { checkOrigin } from './cross-origin-checks.ts'
import type { HttpCall } from './http-call.ts'
import type { RequestFailure } from './problem.ts'

const probeUrl = /^\/(livez|readyz)(\?|$)/

/** Checks the client's certificate, and authorises the ticket. Returns the reason for a refusal, or null. */
export function authorizeCall(
  { http, request, ticket }: HttpCall,
  role: Role | 'none',
  scope: Scope
): RequestFailure | null {
  const problem = http.environment.config.http.tls.clientAuth
    ? clientCertificateProblem(request.socket)
    : null
  if (problem === null || probeUrl.test(request.url ?? ''))
    return role === 'none' ? null : ticket.authorize(role, scope)
  const advice = "send one from the cluster's CA (ANNEAL_CLIENT_CERT and ANNEAL_CLIENT_KEY)"
  return new AnnealError('unauthenticated', `${problem}: ${advice}`)
}

/** Throws if the request is malformed or the node is not ready. Every request passes this before its body is read. */
export function checkRequest(call: HttpCall): void {
  const { http, request, ticket } = call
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
    if (queryAt >= 0) decodeURIComponent(url.slice(queryAt))
  } catch {
    throw new AnnealError(
      'bad_parameter',
      'the query is not percent-encoded UTF-8: encode each value with encodeURIComponent, so that % becomes %25'
    )
  }
  call.checkHost()
  const { allowedHosts, cors } = http.environment.config.http
  if (!cors.origins.includes(headers.origin ?? '')) checkOrigin(request, allowedHosts)
  ticket.checkReady()
}
