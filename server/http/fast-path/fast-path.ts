import type { IncomingMessage, RequestListener } from 'node:http'
import { noBytes } from '../../../core/bytes.ts'
import { uncountedBodyBytes } from '../admission.ts'
import { certificateRefusal } from '../connections/https.ts'
import { readResponse, writeResponse } from '../kv/key-response.ts'
import { putRequestOf } from '../kv/put-request.ts'
import { optionsOf } from '../kv/request-options.ts'
import { sendError } from '../problem.ts'
import { checkRequest } from '../request-checks.ts'
import { type Call, type HttpContext, send } from '../response.ts'
import { joinBatch } from '../tick-batching.ts'

/** A bucket and a key in printable ASCII without `#`, `%`, `/` and `?`: nothing to decode, and no query. */
const plainPath = /^\/kv\/([!"$&-.0->@-~]{1,512})\/([!"$&-.0->@-~]{1,512})$/
const noQuery = {}

/**
 * Serves gets and small puts without Fastify's router, hooks and body parser, and passes all other requests to `route`.
 * It calls the same functions as `routes/keys.ts`. The setting `http.fastPath` turns it off (decision 0017).
 */
export function fastPath(
  http: HttpContext,
  requestId: (request: IncomingMessage) => string,
  route: RequestListener
): RequestListener {
  const { node, admission, authenticator } = http

  async function serve(call: Call, bucket: string, key: string): Promise<void> {
    const { request, response } = call
    try {
      await joinBatch()
      // A small body nearly always arrives with its headers. The route waits for one that did not.
      if (!request.complete) return void setImmediate(route, request, response)
      // The client has disconnected, and the body may no longer be readable.
      if (request.readableAborted) return
      checkRequest(request)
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

  return (request, response) => {
    if (certificateRefusal(node, request) !== null) return route(request, response)
    const isPipelined = response.socket === null
    const path = !isPipelined && isSmallGetOrPut(request) && plainPath.exec(request.url ?? '')
    if (!path || !node.servesData) return route(request, response)
    const [, bucket = '', key = ''] = path
    const role = request.method === 'GET' ? 'read' : 'write'
    // The route sends and logs the refusal.
    const isAdmitted = authenticator.allows(request, role, bucket) && admission.tryEnter()
    if (!isAdmitted) return route(request, response)
    const call = { id: requestId(request), arrivedMs: performance.now(), request, response }
    void serve(call, bucket, key)
  }
}

function isSmallGetOrPut({ method, headers }: IncomingMessage): boolean {
  if (headers['transfer-encoding'] !== undefined) return false
  const bytes = Number(headers['content-length'] ?? 0)
  return method === 'PUT' ? bytes <= uncountedBodyBytes : method === 'GET' && bytes === 0
}
