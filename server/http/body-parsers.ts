import type { FastifyContextConfig, FastifyInstance, FastifyRequest } from 'fastify'
import { AnnealError, badBody, codeOf } from '../../core/errors.ts'
import { hasTooManyValues } from '../../core/json.ts'
import { atomicValueBytesMax, jsonBodyBytesMax } from '../../core/limits.ts'
import { parseJsonBody } from './json-body.ts'
import { atomicPath } from './schemas/atomic.ts'

/** A parsed item takes up to twenty times the memory of its text, so the size of a body does not bound the heap. */
const itemsMax = 200_000
/** A body within these limits is cheap enough to be parsed before its request is admitted. */
const small = { bytesMax: 256 * 1024, itemsMax: 1000 }

/** Many HTTP libraries send `{}` for a call without arguments. Such a body has nothing that a route could ignore. */
const emptyBody = { bytesMax: 16, pattern: /^(\s*\{\s*\}\s*)?$/ }

/**
 * Refuses a body that is not empty, unless the route has a schema for one. Otherwise an increment with the body
 * `{"by":-5}` would add 1, and answer with a success.
 */
export function refuseUnusedBodies(app: FastifyInstance): void {
  app.addHook('onRequest', (request, _reply, done) => {
    const { 'transfer-encoding': encoding, 'content-length': length } = request.raw.headers
    const mayHaveBody = encoding !== undefined || Number(length) > 0
    if (!mayHaveBody || request.routeOptions.schema?.body !== undefined) done()
    else checkEmpty(request).then(() => done(), done)
  })
}

/** Reads the body of a route that takes none. Errors: `bad_body` unless it is empty, and `bad_request` after a disconnect. */
async function checkEmpty({ call, method, routeOptions }: FastifyRequest): Promise<void> {
  try {
    if (emptyBody.pattern.test(String(await call.readBody(emptyBody.bytesMax)))) return
  } catch (thrown) {
    if (AnnealError.from(thrown).code !== 'value_too_large') throw thrown
  }
  const route = `${method} ${routeOptions.url?.replace(/:(\w+)/g, '{$1}')}`
  throw badBody(
    `${route} takes no body, so nothing was done: leave the body out, and give any parameters in the query`
  )
}

/** Parses every body but a key's as JSON, since many clients send no content type, or that of a form. */
export function parseJsonBodies(app: FastifyInstance, maxValueBytes: number): void {
  const bytesMax = jsonBodyBytesMax(maxValueBytes)
  app.removeAllContentTypeParsers()
  app.addContentTypeParser('*', (request, _payload, done) => {
    const { countParts, startsInHandler } = request.routeOptions.config
    if (startsInHandler) done(null)
    else readJson(request, bytesMax, countParts).then((json) => done(null, json), done)
  })
}

/** Reads a body, admits its request, and returns the parsed body. */
async function readJson(
  request: FastifyRequest,
  bytesMax: number,
  countParts: FastifyContextConfig['countParts']
): Promise<unknown> {
  const { call } = request
  const body = await call.readBody(bytesMax).catch((thrown: unknown) => {
    throw codeOf(thrown) === 'value_too_large' ? tooLarge(request, bytesMax) : thrown
  })
  const isSmall = body.length <= small.bytesMax
  if (countParts !== undefined && isSmall && !hasTooManyValues(body, small.itemsMax)) {
    const json = parseJson(request, body)
    await call.start(body.length, countParts(json))
    return json
  }
  // Parsing takes time and memory, so the request is admitted first.
  await call.start(body.length)
  return parseJson(request, body)
}

/** Names the limit that the client has to keep on this route. A higher `limits.maxValueBytes` helps only a batch. */
function tooLarge({ routeOptions: { url } }: FastifyRequest, bytesMax: number): AnnealError {
  let limit = `a JSON body may have up to ${bytesMax} bytes; send less in one request`
  if (url === '/kv/batch')
    limit = `a batch may have up to ${bytesMax} bytes; split it, or raise limits.maxValueBytes`
  if (url === atomicPath)
    limit = `the values of an atomic write may have up to ${atomicValueBytesMax} bytes together; store the large ones under keys of their own first`
  return new AnnealError('value_too_large', `the body is too large: ${limit}`)
}

function parseJson({ headers }: FastifyRequest, body: Buffer): unknown {
  if (body.length === 0) return undefined
  const coding = headers['content-encoding'] ?? 'identity'
  if (coding.toLowerCase() !== 'identity')
    throw badBody(
      `the body has the Content-Encoding ${coding.slice(0, 32)}, which a node does not decode: send it uncompressed`
    )
  const isDeclared = /^application\/json\s*(;|$)/i.test(headers['content-type'] ?? '')
  const advice = isDeclared ? '' : '; send it with Content-Type: application/json'
  return parseJsonBody(body, itemsMax, advice)
}
