import type { FastifyReply, FastifyRequest, FastifySchema, RouteShorthandOptions } from 'fastify'
import type { KeysApi, WatchesApi } from '../../api/data-api.ts'
import { listsEtag } from '../../data/conditions.ts'
import type { WriteReply } from '../../data/data-request.ts'
import { extendSocketTimeout } from '../connections/socket-timeout.ts'
import type { HttpCall } from '../http-call.ts'
import type { App } from '../http-context.ts'
import { readResponse, unchangedResponse, writeResponse } from '../kv/key-response.ts'
import { patchRequestOf } from '../kv/patch-request.ts'
import { putRequestOf } from '../kv/put-request.ts'
import { type DataQuery, optionsOf, writeRequestOf } from '../kv/request-options.ts'
import { sendCommandError, sendError } from '../problem.ts'
import { sendResponse } from '../response.ts'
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
) => Promise<WriteReply>

/** `/kv/{bucket}/{key}`: the calls that read or write one key. */
export function registerKeyRoutes(app: App, keys: KeysApi, watches: WatchesApi): void {
  const keyRouteOptions = keyRouteOptionsOf(keys)

  const get = (request: KeyRequest, reply: FastifyReply) => sendKey(keys, watches, request, reply)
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
        const { environment, gateway } = call.http
        const body = await call.readBody(environment.config.limits.maxValueBytes)
        await call.start(body.length)
        gateway.statistics.observeKey('write', params.bucket, params.key)
        const written = await write(params, call, query, body)
        sendResponse(reply, writeResponse(call, written))
      }
    })
  addWrite('PUT', keyPath, putSchema, ({ bucket, key }, call, query, body) =>
    keys.put(bucket, key, putRequestOf(call, query, body))
  )
  addWrite('PATCH', keyPath, patchSchema, ({ bucket, key }, call, query, body) =>
    keys.patch(bucket, key, patchRequestOf(call, query, body))
  )
  addWrite('DELETE', keyPath, deleteSchema, ({ bucket, key }, call, query) =>
    keys.delete(bucket, key, writeRequestOf(call, query))
  )
  addWrite('POST', `${keyPath}/increment`, incrementSchema, ({ bucket, key }, call, query) =>
    keys.increment(bucket, key, { ...writeRequestOf(call, query), by: BigInt(query.by ?? 1) })
  )
  addWrite('POST', `${keyPath}/touch`, touchSchema, ({ bucket, key }, call, query) =>
    keys.touch(bucket, key, writeRequestOf(call, query))
  )
}

function keyRouteOptionsOf(keys: KeysApi) {
  return {
    config: { startsInHandler: true },
    // A value may have any `Content-Type`, but Fastify refuses one that it cannot parse. `request.raw` keeps the header.
    onRequest: (request, _reply, done) => {
      request.headers = { 'content-type': undefined }
      done()
    },
    errorHandler: (thrown, request, reply) =>
      mayBeConsistent(keys, request) ? sendCommandError(reply, thrown) : sendError(reply, thrown)
  } satisfies RouteShorthandOptions
}

/** Whether the error of a request must say if it was applied, as the errors of consistent keys do. */
function mayBeConsistent(keys: KeysApi, { grant, method, params }: FastifyRequest): boolean {
  // A client without access must not learn the type of the bucket, and a node that is not ready may not know it.
  if (grant === undefined) return true
  const { bucket } = params as KeyRequest['params']
  return method === 'POST' || keys.typeOf(bucket) === 'consistent'
}

/** Reads a key. A get with `wait` waits until the key has another ETag or no value; with `*`, until it has a value. */
async function sendKey(
  keys: KeysApi,
  watches: WatchesApi,
  { call, params, query }: KeyRequest,
  reply: FastifyReply
): Promise<void> {
  const ifNoneMatch = call.request.headers['if-none-match']
  const waits = query.wait !== undefined && ifNoneMatch !== undefined
  if (waits) call.ticket.expectWait()
  await call.start(0)
  call.http.gateway.statistics.observeKey('read', params.bucket, params.key)
  const options = optionsOf(call, query)
  if (!waits) {
    const view = await keys.get(params.bucket, params.key, options)
    return sendResponse(reply, readResponse(call, view, query.sibling, ifNoneMatch))
  }
  const waitMs = (query.wait ?? 0) * 1000
  const awaitsValue = ifNoneMatch.trim() === '*'
  extendSocketTimeout(call.request, waitMs + (query.timeout ?? 0))
  call.becomeIdle()
  const { view, hasTimedOut } = await watches.waitForKey({
    bucket: params.bucket,
    key: params.key,
    options,
    waitMs,
    isAwaited: ({ state, etag }) =>
      state === 'found' ? awaitsValue || !listsEtag(ifNoneMatch, etag) : !awaitsValue,
    client: call
  })
  if (hasTimedOut) sendResponse(reply, unchangedResponse(view))
  else sendResponse(reply, readResponse(call, view, query.sibling, undefined))
}
