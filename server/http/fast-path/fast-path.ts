import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http'
import { noBytes } from '../../../core/bytes.ts'
import { hasBucket, hasRole } from '../../cluster/access/grant.ts'
import { uncountedBodyBytes } from '../admission.ts'
import { isRejection, type Rejection } from '../../requests/gateway/authenticator.ts'
import { certificateRefusal } from '../connections/https.ts'
import { readResponse, writeResponse } from '../kv/key-response.ts'
import { putRequestOf } from '../kv/put-request.ts'
import { optionsOf } from '../kv/request-options.ts'
import { problemResponse, sendError } from '../problem.ts'
import { checkRequest } from '../request-checks.ts'
import { type Call, type HttpContext, send } from '../response.ts'
import { joinBatch } from '../../requests/gateway/tick-batching.ts'

/** A bucket and a key in printable ASCII without `#`, `%`, `/` and `?`: nothing to decode, and no query. */
const plainPath = /^\/kv\/([!"$&-.0->@-~]{1,512})\/([!"$&-.0->@-~]{1,512})$/
/** Every path with this start needs a token. */
const guardedPath = /^\/(kv|buckets|admin)\b/
const noQuery = {}

/**
 * Serves gets and small puts, and refuses wrong tokens, without Fastify's router, hooks and body parser. It passes all
 * other requests to `route`, and calls the same functions as `routes/keys.ts`.
 * The setting `http.fastPath` turns it off (decision 0017).
 */
export function fastPath(
  http: HttpContext,
  requestId: (request: IncomingMessage) => string,
  route: RequestListener
): RequestListener {
  const { node, admission, authenticator, audit } = http

  async function serve(call: Call, bucket: string, key: string): Promise<void> {
    const { request, response } = call
    try {
      await joinBatch()
      // A small body nearly always arrives with its headers. The route waits for one that did not.
      if (!request.complete) return void setImmediate(route, request, response)
      // The client has disconnected, and the body may no longer be readable.
      if (request.readableAborted) return
      checkRequest(http, request)
      if (request.method === 'GET') {
        const view = await node.data.get(bucket, key, optionsOf(request, noQuery))
        send(http, call, readResponse(http, call, view, undefined))
      } else {
        const put = putRequestOf(node, request, noQuery, request.read() ?? noBytes)
        send(http, call, writeResponse(http, call, await node.data.put(bucket, key, put)))
      }
    } catch (thrown) {
      sendError(http, call, thrown)
    } finally {
      admission.leave()
    }
  }

  /** A flood of wrong tokens must cost less than the requests that it competes with. */
  function refuse(call: Call, rejection: Rejection): void {
    if (rejection.code === 'unauthenticated') audit.refusal(call, rejection.name, rejection)
    send(http, call, problemResponse(http, rejection, ['x-coordinator', node.id]))
  }

  function callOf(request: IncomingMessage, response: ServerResponse): Call {
    return { id: requestId(request), arrivedMs: performance.now(), request, response }
  }

  return (request, response) => {
    if (certificateRefusal(node, request) !== null) return route(request, response)
    const isPipelined = response.socket === null
    const { method, url = '' } = request
    if (isPipelined || !isSmall(request) || !guardedPath.test(url)) return route(request, response)
    const grant = authenticator.identify(request)
    if (isRejection(grant)) return refuse(callOf(request, response), grant)
    const [path, bucket = '', key = ''] = plainPath.exec(url) ?? []
    const isAllowed = method === 'GET' || (method === 'PUT' && hasRole(grant, 'write'))
    const isServed = path !== undefined && isAllowed && hasBucket(grant, bucket) && node.servesData
    if (!isServed || !admission.tryEnter()) return route(request, response)
    void serve(callOf(request, response), bucket, key)
  }
}

function isSmall({ method, headers }: IncomingMessage): boolean {
  if (headers['transfer-encoding'] !== undefined) return false
  const bytes = Number(headers['content-length'] ?? 0)
  return bytes <= (method === 'GET' ? 0 : uncountedBodyBytes)
}
