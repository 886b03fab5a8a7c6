import type { ServerResponse } from 'node:http'
import { parse } from 'node:querystring'
import { noBytes } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import { replicaCount } from '../../../ring/replication.ts'
import { listsEtag } from '../../data/conditions.ts'
import { noBucket } from '../../gateway/admission-ticket.ts'
import { Call } from '../call.ts'
import { extendSocketTimeout } from '../connections/socket-timeout.ts'
import { badPath, refuse } from '../problem.ts'
import { admit } from '../request-checks.ts'
import { validatorOf } from '../request-validator.ts'
import { type App, type HttpContext, type HttpResponse, send } from '../response.ts'
import {
  deleteSchema,
  getSchema,
  incrementSchema,
  patchSchema,
  putSchema,
  touchSchema
} from '../schemas/data.ts'
import {
  incrementResponse,
  readResponse,
  unchangedResponse,
  writeResponse
} from './key-response.ts'
import { patchRequestOf } from './patch-request.ts'
import { putRequestOf } from './put-request.ts'
import { amountOf, type DataQuery, optionsOf, writeRequestOf } from './request-options.ts'

/** The bucket, the key, the action and the query. A request through a proxy may start with a scheme and a host. */
const keyUrl =
  /^(?:https?:\/\/[^/?#]*)?\/(?:k|%6[bB])(?:v|%76)\/([^/?#]*)\/([^/?#]*)(\/increment|\/touch)?(?:[?#](.*))?$/s
const noQuery: DataQuery = {}

/**
 * Returns the handler of `/kv/{bucket}/{key}`, which returns false for any other request. It does not use Fastify, whose
 * router, hooks and wrappers would add a fifth to the cost of a get.
 */
export function keyHandler(http: HttpContext): (response: ServerResponse) => boolean {
  const replicas = () => replicaCount(http.node.cluster.ring.replication)
  const reading = {
    role: 'read',
    validate: validatorOf(getSchema.querystring, true, replicas)
  } as const
  const writing = (schema: object) =>
    ({ role: 'write', validate: validatorOf(schema, true, replicas) }) as const
  const methods = new Map<string, Method>([
    ['GET', { operation: 'get', ...reading }],
    ['HEAD', { operation: 'head', ...reading }],
    ['PUT', { operation: 'put', ...writing(putSchema.querystring) }],
    ['PATCH', { operation: 'patch', ...writing(patchSchema.querystring) }],
    ['DELETE', { operation: 'delete', ...writing(deleteSchema.querystring) }],
    ['POST/increment', { operation: 'increment', ...writing(incrementSchema.querystring) }],
    ['POST/touch', { operation: 'touch', ...writing(touchSchema.querystring) }]
  ])

  return (response) => {
    const { method = '', url = '' } = response.req
    const match = keyUrl.exec(url)
    const how = methods.get(method + (match?.[3] ?? ''))
    if (how === undefined || match === null) return false
    void serve(
      http,
      new Call(http.gateway, http.requestId(response.req), response, how.operation),
      how,
      match
    )
    return true
  }
}

interface Method {
  readonly operation: 'get' | 'head' | 'put' | 'patch' | 'delete' | 'increment' | 'touch'
  readonly role: 'read' | 'write'
  readonly validate: ReturnType<typeof validatorOf>
}

async function serve(
  http: HttpContext,
  call: Call,
  how: Method,
  match: RegExpExecArray
): Promise<void> {
  const { cluster, config } = http.node
  const { request, ticket } = call
  const bucket = decode(match[1])
  const key = decode(match[2])
  let isAdmitted = false
  try {
    const refusal = admit(http, call, how.role, bucket ?? noBucket)
    // This says `applied` for every bucket, so that a client without access does not learn the type.
    if (refusal !== null) return refuse(http, call, refusal, true)
    isAdmitted = true
    if (bucket === null || key === null) throw badPath()
    const query = queryOf(match[4], how)
    const body =
      how.role === 'write'
        ? await call.readBody(config.limits.maxValueBytes, query.timeout)
        : noBytes
    const awaited = query.wait === undefined ? undefined : request.headers['if-none-match']
    if (awaited !== undefined) ticket.expectWait()
    await call.start(body.length)
    http.node.overview.hotKeys.observe(bucket, key, how.role === 'read')
    const responding =
      awaited === undefined
        ? respond(http, call, how, { bucket, key, query, body })
        : waitForKey(http, call, { bucket, key, query, ifNoneMatch: awaited })
    send(http, call, await responding)
  } catch (thrown) {
    // A node that is not ready may not know the type.
    const mayBeConsistent = !isAdmitted || cluster.generationOf(bucket ?? '').type === 'consistent'
    refuse(http, call, thrown, mayBeConsistent || request.method === 'POST')
  }
}

interface KeyRequest {
  readonly bucket: string
  readonly key: string
  readonly query: DataQuery
  readonly body: Uint8Array
}

async function respond(
  http: HttpContext,
  call: Call,
  how: Method,
  { bucket, key, query, body }: KeyRequest
): Promise<HttpResponse> {
  const { data } = http.node
  switch (how.operation) {
    case 'get':
    case 'head': {
      const view = await data.get(bucket, key, optionsOf(call, query))
      return readResponse(http, call, view, query.sibling, call.request.headers['if-none-match'])
    }
    case 'put':
      return writeResponse(http, call, await data.put(bucket, key, putRequestOf(call, query, body)))
    case 'patch':
      return writeResponse(
        http,
        call,
        await data.patch(bucket, key, patchRequestOf(call, query, body))
      )
    case 'delete':
      return writeResponse(http, call, await data.delete(bucket, key, writeRequestOf(call, query)))
    case 'touch':
      return writeResponse(http, call, await data.touch(bucket, key, writeRequestOf(call, query)))
    case 'increment': {
      const request = Object.assign(writeRequestOf(call, query), { by: amountOf(query.by) })
      return incrementResponse(http, call, await data.increment(bucket, key, request))
    }
  }
}

interface WaitingGet {
  readonly bucket: string
  readonly key: string
  readonly query: DataQuery
  readonly ifNoneMatch: string
}

/** Serves a get with `wait`. It waits until the key has another ETag or no value; with `*`, until it has a value. */
async function waitForKey(http: HttpContext, call: Call, get: WaitingGet): Promise<HttpResponse> {
  const { bucket, key, query, ifNoneMatch } = get
  const options = optionsOf(call, query)
  const waitMs = (query.wait ?? 0) * 1000
  const awaitsValue = ifNoneMatch.trim() === '*'
  extendSocketTimeout(call.request, waitMs + (query.timeout ?? 0))
  call.becomeIdle()
  const { view, hasTimedOut } = await http.node.watches.waitForKey({
    bucket,
    key,
    options,
    waitMs,
    isAwaited: ({ state, etag }) =>
      state === 'found' ? awaitsValue || !listsEtag(ifNoneMatch, etag) : !awaitsValue,
    client: call
  })
  if (hasTimedOut) return unchangedResponse(http, view)
  return readResponse(http, call, view, query.sibling, undefined)
}

/** Decodes a path segment. Returns null if it is not percent-encoded UTF-8. */
function decode(segment = ''): string | null {
  try {
    return segment.includes('%') ? decodeURIComponent(segment) : segment
  } catch {
    return null
  }
}

function queryOf(text: string | undefined, { validate }: Method): DataQuery {
  if (text === undefined) return noQuery
  const query = parse(text)
  const verdict = validate(query)
  if (verdict !== true) throw verdict.error
  return query
}

/** Tells Fastify about the routes of the handler, for the OpenAPI document and for the `Allow` header of a 405. */
export function describeKeyRoutes(app: App): void {
  const path = '/kv/:bucket/:key'
  const unreachable = (): never => {
    throw new AnnealError(
      'no_such_route',
      'the path of a key must have the form /kv/{bucket}/{key}'
    )
  }
  app.get(path, { schema: getSchema, config: { swagger: { exposeHeadRoute: true } } }, unreachable)
  app.put(path, { schema: putSchema }, unreachable)
  app.patch(path, { schema: patchSchema }, unreachable)
  app.delete(path, { schema: deleteSchema }, unreachable)
  app.post(`${path}/increment`, { schema: incrementSchema }, unreachable)
  app.post(`${path}/touch`, { schema: touchSchema }, unreachable)
}
