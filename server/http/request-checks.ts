import type { IncomingMessage } from 'node:http'
import type { onRequestHookHandler } from 'fastify'
import { AnnealError } from '../../core/errors.ts'
import type { Node } from '../node/node.ts'
import type { HttpContext } from './response.ts'
import { checkOrigin } from './web-pages.ts'

/** The checks that every request passes, on the routes and on the fast path. Throws the error to respond with. */
export function checkRequest({ node, checkHost }: HttpContext, request: IncomingMessage): void {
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

/** A hook that refuses data requests until the node is ready. */
export function requireReady(node: Node): onRequestHookHandler {
  return (_request, _reply, done) => {
    const why = node.servesData ? '' : node.unreadiness
    if (why === '') return done()
    const detail = `node ${node.id} does not serve data yet (${why}); try again in a second, or use another node`
    done(new AnnealError('not_ready', detail))
  }
}
