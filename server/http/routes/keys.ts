import type { FastifyReply, FastifyRequest, FastifySchema, RouteShorthandOptions } from 'fastify'
import { listsEtag } from '../../data/conditions.ts'
import type { WriteReceipt } from '../../data/data-request.ts'
import { extendSocketTimeout } from '../connections/socket-timeout.ts'
import type { HttpCall } from '../http-call.ts'
import type { App, HttpContext } from '../http-context.ts'
import { readResponse, unchangedResponse, writeResponse } from '../kv/key-response.ts'
import { patchRequestOf } from '../kv/patch-request.ts'
import { putRequestOf } from '../kv/put-request.ts'
import { type DataQuery, optionsOf, writeRequestOf } from '../kv/request-options.ts'
import { sendError } from '../problem.ts'
import { type HttpResponse, sendResponse } from '../response.ts'
import {
  deleteSchema,
  getSchema,
  incrementSchema,
  keyPath,
  patchSchema,
  putSchema,
  touchSchema
} from '../schemas/keys.ts'

interface KeyRequest {
  readonly call: HttpCall
  readonly params: { readonly bucket: string; readonly key: string }
  readonly query: DataQuery
}

/** Performs a write whose body has arrived, and which the gateway has admitted. */
type KeyWriter = (
  names: KeyRequest['params'],
  call: HttpCall,
  query: DataQuery,
  body: Buffer
) => Promise<WriteReceipt>

/** `/kv/{bucket}/{key}`: the calls that read or write one key. */
export function registerKeyRoutes(app: App, http: HttpContext): void {
  const { data } = http.node

  const get = async (request: KeyRequest, reply: FastifyReply) =>
    sendResponse(reply, await readKey(request))
  app.get(keyPath, { ...keyRouteOptions, schema: getSchema, exposeHeadRoute: false }, get)
  // The HEAD route that Fastify derives would add `Content-Length: 0` to a 304.
  const config = { ...keyRouteOptions.config, swagger: { exposeHeadRoute: true } }
  app.head(keyPath, { ...keyRouteOptions, schema: getSchema, config }, get)

  const addWrite = (method: string, url: string, schema: FastifySchema, write: KeyWriter) =>
    app.route({
      ...keyRouteOptions,
      method,
      url,
      schema,
      async handler(request, reply) {
        const { call, params, query } = request as KeyRequest
        const body = await call.readBody(http.node.config.limits.maxValueBytes, query.timeout)
        await call.start(body.length)
        http.node.overview.hotKeys.observe(params.bucket, params.key, false)
        const receipt = await write(params, call, query, body)
        return sendResponse(reply, writeResponse(call, receipt))
      }
    })
  addWrite('PUT', keyPath, putSchema, ({ bucket, key }, ...request) =>
    data.put(bucket, key, putRequestOf(...request))
  )
  addWrite('PATCH', keyPath, patchSchema, ({ bucket, key }, ...request) =>
    data.patch(bucket, key, patchRequestOf(...request))
  )
  addWrite('DELETE', keyPath, deleteSchema, ({ bucket, key }, call, query) =>
    data.delete(bucket, key, writeRequestOf(call, query))
  )
  addWrite('POST', `${keyPath}/increment`, incrementSchema, ({ bucket, key }, call, query) =>
    data.increment(bucket, key, { ...writeRequestOf(call, query), by: BigInt(query.by ?? 1) })
  )
  addWrite('POST', `${keyPath}/touch`, touchSchema, ({ bucket, key }, call, query) =>
    data.touch(bucket, key, writeRequestOf(call, query))
  )
}

const keyRouteOptions = {
  config: { startsInHandler: true },
  // A value may have any `Content-Type`, but Fastify refuses one that it cannot parse. `request.raw` keeps the header.
  onRequest: (request, _reply, done) => {
    request.headers = { 'content-type': undefined }
    done()
  },
  errorHandler: (thrown, request, reply) => sendError(reply, thrown, mayBeConsistent(request))
} satisfies RouteShorthandOptions

/** Whether the error of a request must say if it was applied, as the errors of consistent keys do. */
function mayBeConsistent({ call, grant, method, params }: FastifyRequest): boolean {
  // A client without access must not learn the type of the bucket, and a node that is not ready may not know it.
  if (grant === undefined) return true
  const { bucket } = params as KeyRequest['params']
  return method === 'POST' || call.http.node.cluster.generationOf(bucket).type === 'consistent'
}

/** A get with `wait` waits until the key has another ETag or no value; with `*`, until it has a value. */
async function readKey({ call, params, query }: KeyRequest): Promise<HttpResponse> {
  const { node } = call.http
  const ifNoneMatch = call.request.headers['if-none-match']
  const waits = query.wait !== undefined && ifNoneMatch !== undefined
  if (waits) call.ticket.expectWait()
  await call.start(0)
  node.overview.hotKeys.observe(params.bucket, params.key, true)
  const options = optionsOf(call, query)
  if (!waits) {
    const view = await node.data.get(params.bucket, params.key, options)
    return readResponse(call, view, query.sibling, ifNoneMatch)
  }
  const waitMs = (query.wait ?? 0) * 1000
  const awaitsValue = ifNoneMatch.trim() === '*'
  extendSocketTimeout(call.request, waitMs + (query.timeout ?? 0))
  call.becomeIdle()
  const { view, hasTimedOut } = await node.watches.waitForKey({
    ...params,
    options,
    waitMs,
    isAwaited: ({ state, etag }) =>
      state === 'found' ? awaitsValue || !listsEtag(ifNoneMatch, etag) : !awaitsValue,
    client: call
  })
  if (hasTimedOut) return unchangedResponse(view)
  return readResponse(call, view, query.sibling, undefined)
}
