import type { TypeBoxTypeProvider } from '@fastify/type-provider-typebox'
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import { noBytes } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import { answerHeadBytesMax } from '../../../core/limits.ts'
import { replicationOf } from '../../config/replicas-setting.ts'
import type { Node } from '../../node/node.ts'
import type { KeyView, WriteReceipt, WriteRequest } from '../../requests/data-service.ts'
import {
  type Cursor,
  decodeCursor,
  encodeCursor,
  type Listing
} from '../../requests/list/key-scan.ts'
import { replicaCount } from '../../requests/quorum.ts'
import { keepBodiesAsBytes } from '../body-parsers.ts'
import { prefers } from '../content-negotiation.ts'
import { begunOf } from '../fast-path/begun-requests.ts'
import { answerKey, matches } from '../kv/key-response.ts'
import { metaOf } from '../kv/meta-headers.ts'
import { type DataQuery, optionsOf, quorumsOf } from '../kv/request-options.ts'
import { receiptAnswer, typeOf } from '../put-message.ts'
import { checkStillWanted, whenReady } from '../readiness.ts'
import { type DataRoutes, sendSmall } from '../response.ts'
import { deleteAnswers, listAnswers, putAnswers, readAnswers } from '../schemas/common.ts'
import {
  bucketParams,
  deleteHeaders,
  keyParams,
  listQuery,
  plainQuery,
  putHeaders,
  putQuery,
  readHeaders,
  readQuery,
  valueBody
} from '../schemas/data.ts'
import { arrived } from '../tick-batching.ts'

const listLimitDefault = 1000
/** A cursor holds a key, and one that is longer is in the body alone. */
const cursorHeaderMax = answerHeadBytesMax - 1024

/** `/kv`, on an instance of its own: here bodies are bytes, whatever their content type says. */
export function registerKvRoutes(app: FastifyInstance, routes: DataRoutes): void {
  const { node, admission } = routes
  const replicas = replicaCount(replicationOf(node.config.replication))
  const kv = app.withTypeProvider<TypeBoxTypeProvider>()
  kv.addHook('onRequest', whenReady(node))
  keepBodiesAsBytes(kv)

  const readSchema = {
    summary: 'Read a key',
    tags: ['data'],
    params: keyParams,
    querystring: readQuery(replicas),
    headers: readHeaders,
    response: readAnswers
  }
  const readConfig = { swagger: { exposeHeadRoute: true } }
  kv.get('/kv/:bucket/:key', { schema: readSchema, config: readConfig }, async (request, reply) => {
    const begun = begunOf(request.raw)?.view
    if (begun !== undefined) return answerKey(request, reply, await begun, {}, routes)
    admission.enter()
    try {
      await arrived.end()
      const { bucket, key } = request.params
      const view = await node.data.get(bucket, key, optionsOf(request, request.query))
      const { sibling } = request.query
      const { 'if-match': ifMatch, 'if-none-match': ifNoneMatch } = request.headers
      return answerKey(request, reply, view, { sibling, ifMatch, ifNoneMatch }, routes)
    } finally {
      admission.leave()
    }
  })

  const putSchema = {
    summary: 'Write a key',
    tags: ['data'],
    params: keyParams,
    querystring: putQuery(replicas),
    headers: putHeaders,
    consumes: ['*/*'],
    body: valueBody,
    response: putAnswers
  }
  const bodyLimit = node.config.limits.maxValueBytes
  kv.put('/kv/:bucket/:key', { schema: putSchema, bodyLimit }, async (request, reply) => {
    const begun = begunOf(request.raw)?.receipt
    if (begun !== undefined) return answerWrite(request, reply, await begun, routes)
    admission.enter()
    try {
      checkWhole(request)
      const value = Buffer.isBuffer(request.body) ? request.body : noBytes
      await arrived.end(value.length)
      const { bucket, key } = request.params
      const receipt = await node.data.put(bucket, key, {
        ...optionsOf(request, request.query),
        ...conditionsOf(request),
        value,
        contentType: typeOf(request.sentContentType),
        meta: metaOf(request.headers),
        ttlSeconds: request.query.ttl,
        returnObject: request.query.return === 'body',
        stillWanted: () => checkStillWanted(node, request.raw)
      })
      return answerWrite(request, reply, receipt, routes)
    } finally {
      admission.leave()
    }
  })

  const deleteSchema = {
    summary: 'Delete a key',
    tags: ['data'],
    params: keyParams,
    querystring: plainQuery(replicas),
    headers: deleteHeaders,
    response: deleteAnswers
  }
  kv.delete('/kv/:bucket/:key', { schema: deleteSchema }, (request, reply) =>
    admission.admit(async () => {
      const { bucket, key } = request.params
      const receipt = await node.data.delete(bucket, key, {
        ...optionsOf(request, request.query),
        ...conditionsOf(request),
        stillWanted: () => checkStillWanted(node, request.raw)
      })
      return answerWrite(request, reply, receipt, routes)
    })
  )

  const listSchema = {
    summary: 'List the keys of a bucket, by a walk over all partitions',
    tags: ['data'],
    params: bucketParams,
    querystring: listQuery(replicas),
    response: listAnswers
  }
  kv.get('/kv/:bucket', { schema: listSchema }, (request, reply) =>
    admission.admit(() => listKeys(node, request, reply, request.params.bucket, request.query))
  )
  // `POST /kv/batch` takes the path, so that this call has to be described apart.
  const { params: _params, ...batchSchema } = listSchema
  const listBatch = { ...batchSchema, summary: 'List the keys of the bucket that is named "batch"' }
  kv.get('/kv/batch', { schema: listBatch }, (request, reply) =>
    admission.admit(() => listKeys(node, request, reply, 'batch', request.query))
  )
}

/** Errors: `bad_parameter` where the value would not be what the client means by it. */
function checkWhole({ headers }: FastifyRequest): void {
  const { 'content-range': range, 'content-encoding': coding = 'identity' } = headers
  if (range !== undefined) {
    const detail = 'a part of a value cannot be written: send all of it, without Content-Range'
    throw new AnnealError('bad_parameter', detail, { parameter: 'Content-Range' })
  }
  if (coding.toLowerCase() !== 'identity') {
    const detail = `Content-Encoding is not kept, and a reader would take the value for what it is without ${coding}: send the value as it is, or say in Content-Type or X-Meta-* how it is coded`
    throw new AnnealError('bad_parameter', detail, { parameter: 'Content-Encoding' })
  }
}

/** What `If-Match`, `If-None-Match` and `If-Unmodified-Since` ask for; nothing where none is there. */
function conditionsOf({
  headers
}: FastifyRequest): Pick<WriteRequest, 'precondition' | 'replacesChecked'> {
  const ifMatch = headers['if-match']
  const ifNoneMatch = headers['if-none-match']
  // Where an ETag is named, it decides, and a date that is none says nothing (RFC 9110, 13.1.4).
  const since = ifMatch === undefined ? headers['if-unmodified-since'] : undefined
  const unmodifiedSinceMs = since === undefined ? Number.NaN : Date.parse(since)
  const hasDate = !Number.isNaN(unmodifiedSinceMs)
  if (ifMatch === undefined && ifNoneMatch === undefined && !hasDate) return {}
  const precondition = (view: KeyView): void => {
    if (ifMatch !== undefined) checkMatch(ifMatch, view)
    if (hasDate && modifiedSecondMs(view) > unmodifiedSinceMs) {
      const detail = `If-Unmodified-Since does not hold: ${stateOf(view)}, written later`
      throw new AnnealError('precondition_failed', detail)
    }
    if (ifNoneMatch !== undefined && isMatch(ifNoneMatch, view)) {
      throw new AnnealError('precondition_failed', `If-None-Match does not hold: ${stateOf(view)}`)
    }
  }
  return { precondition, replacesChecked: ifMatch !== undefined || hasDate }
}

function checkMatch(ifMatch: string, view: KeyView): void {
  if (isMatch(ifMatch, view)) return
  throw new AnnealError('precondition_failed', `If-Match does not hold: ${stateOf(view)}`)
}

/** As `Last-Modified` has it, in whole seconds. */
function modifiedSecondMs(view: KeyView): number {
  if (view.state !== 'found') return Number.NEGATIVE_INFINITY
  return Math.floor(Math.max(...view.siblings.map(({ timeMs }) => timeMs)) / 1000) * 1000
}

function isMatch(header: string, view: KeyView): boolean {
  return view.state === 'found' && matches(header, `"${view.etag}"`)
}

function stateOf(view: KeyView): string {
  return view.state === 'found' ? `the key has the ETag "${view.etag}"` : 'the key has no value'
}

function answerWrite(
  request: FastifyRequest,
  reply: FastifyReply,
  receipt: WriteReceipt,
  routes: DataRoutes
): FastifyReply {
  const { view, coordinator, hinted } = receipt
  // The conditions of a write have been checked before it, and say nothing about its answer.
  if (view !== null) {
    try {
      return answerKey(request, reply, view, { coordinator, hinted }, routes)
    } catch (thrown) {
      // There is no room for what the key holds. The write is made all the same, and must not be made again.
      if (!(thrown instanceof AnnealError) || thrown.code !== 'overloaded') throw thrown
    }
  }
  return sendSmall(reply, receiptAnswer(receipt), routes)
}

interface ListQuery extends DataQuery {
  readonly prefix?: string
  readonly limit?: number
  readonly cursor?: string
}

async function listKeys(
  node: Node,
  request: FastifyRequest,
  reply: FastifyReply,
  bucket: string,
  query: ListQuery
): Promise<FastifyReply> {
  const options = quorumsOf(request, query)
  const listing = {
    bucket: node.data.checkName('bucket', bucket),
    prefix: Buffer.from(query.prefix ?? '')
  }
  const { keys, next } = await node.requests.keyScan.page({
    ...listing,
    limit: query.limit ?? listLimitDefault,
    cursor: cursorOf(query, listing),
    r: node.data.readQuorum(bucket, options),
    sloppy: options.sloppy ?? node.config.replication.sloppy,
    timeoutMs: options.timeoutMs ?? node.config.http.defaultTimeoutMs
  })
  const cursor = next === null ? null : encodeCursor(next, listing)
  if (cursor !== null && cursor.length <= cursorHeaderMax) reply.header('X-Cursor', cursor)
  if (!prefers(request.headers.accept, 'application/x-ndjson', 'application/json'))
    return reply.send({ keys, cursor })
  const lines = keys.map((key) => `${JSON.stringify({ key })}\n`)
  if (cursor !== null) lines.push(`${JSON.stringify({ cursor })}\n`)
  return reply.header('Content-Type', 'application/x-ndjson').send(lines.join(''))
}

/** An empty cursor is that of a client that has none yet. */
function cursorOf({ cursor = '' }: ListQuery, listing: Listing): Cursor {
  return cursor === '' ? { partition: 0, from: noBytes } : decodeCursor(cursor, listing)
}
