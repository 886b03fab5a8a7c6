import type { FastifyRequest } from 'fastify'
import { type Static, Type } from 'typebox'
import {
  empty,
  jsonResponse,
  nullable,
  operation,
  optionalFields,
  text
} from '../../../core/schema-parts.ts'
import type { Count } from '../../../storage/counts/count-table.ts'
import type { BucketProperties } from '../../cluster/buckets/bucket-record.ts'
import { changeBucket, dropBucket } from '../../data/change-bucket.ts'
import type { Node } from '../../node/node.ts'
import { spread } from '../../peers/spread-records.ts'
import type { App } from '../http-context.ts'
import { quorumSpecOf } from '../kv/request-options.ts'
import {
  bucketPageSchema,
  bucketPropertyFields,
  bucketSchema,
  bucketSizeFields
} from '../schemas/buckets.ts'
import { bucketParams as params } from '../schemas/data.ts'
import { listBuckets, sizeOfBucket } from './bucket-list.ts'

const one = jsonResponse('The properties', Type.Object(bucketPropertyFields))
const withSize = jsonResponse('The properties and the size', bucketSchema)
const all = jsonResponse('The buckets, in the order of their bytes', bucketPageSchema)
/** All buckets with properties fit on one page. */
const pageBucketsMax = 20_000
const catchUpMs = 500
const pageQuery = optionalFields({
  limit: Type.Integer({
    minimum: 1,
    maximum: pageBucketsMax,
    default: pageBucketsMax,
    description: 'Buckets per page'
  }),
  cursor: text('From the previous page; empty for the first page')
})
const errors = ['not_ready', 'overloaded', 'quorum_unavailable', 'timeout', 'disk_full'] as const
const putErrors = [...errors, 'bucket_not_empty'] as const

const unset = { ttl: null, r: null, w: null, maxKeys: null, maxBytes: null }

const list = operation('buckets', 'List the buckets that have keys or properties', all)
const get = operation('buckets', 'Read the properties and the size of a bucket', withSize)
const put = operation(
  'buckets',
  'Set all properties of a bucket; without `type` it keeps its type',
  one,
  ...putErrors
)
const patch = operation('buckets', 'Change the named properties of a bucket', one, ...putErrors)
const drop = operation(
  'buckets',
  'Drop a bucket with all its keys and properties',
  { 204: empty('Dropped') },
  ...errors
)
const body = optionalFields({
  ...bucketPropertyFields,
  ...bucketSizeFields,
  type: nullable(bucketPropertyFields.type)
})

/** `/buckets`: the properties of the buckets, which every node holds, their sizes, and drops. */
export function registerBucketRoutes(app: App, node: Node): void {
  const describeWithSize = (bucket: string, { keys, bytes }: Count) => ({
    ...describe(bucket, node.cluster.propertiesOf(bucket)),
    keys,
    bytes
  })
  // This node may have missed a drop. If it is cut off, it shows what it has.
  const catchUp = () => spread(node, [], { until: 'majority', timeoutMs: catchUpMs })

  app.get('/buckets', { schema: { ...list, querystring: pageQuery } }, async ({ grant, query }) => {
    const { limit = pageBucketsMax, cursor = '' } = query
    await catchUp()
    const page = await listBuckets(node, grant, limit, cursor)
    return {
      buckets: page.buckets.map(([name, size]) => describeWithSize(name, size)),
      cursor: page.cursor,
      isEstimate: page.isEstimate || undefined
    }
  })
  app.get('/buckets/:bucket', { schema: { ...get, params } }, async (request) => {
    const { bucket } = request.params
    node.data.checkName('bucket', bucket)
    await catchUp()
    return describeWithSize(bucket, await sizeOfBucket(node, bucket))
  })

  const change = async (request: FastifyRequest, bucket: string, given: GivenProperties) => {
    node.data.checkName('bucket', bucket)
    const named = namedIn(given)
    request.audited = { subject: named }
    await request.call.ticket.checkStillWanted()
    return describe(bucket, (await changeBucket(node, bucket, named)).properties)
  }

  app.put('/buckets/:bucket', { schema: { ...put, params, body } }, (request) =>
    change(request, request.params.bucket, { ...unset, ...request.body })
  )

  app.patch('/buckets/:bucket', { schema: { ...patch, params, body } }, (request) =>
    change(request, request.params.bucket, request.body)
  )

  app.delete('/buckets/:bucket', { schema: { ...drop, params } }, async (request, reply) => {
    const { bucket } = request.params
    node.data.checkName('bucket', bucket)
    await request.call.ticket.checkStillWanted()
    await dropBucket(node, bucket)
    return reply.code(204).send()
  })
}

type GivenProperties = Static<typeof body>

/** Null selects the default of a property, except that it keeps the type. */
function namedIn({
  type,
  ttl,
  r,
  w,
  maxKeys,
  maxBytes
}: GivenProperties): Partial<BucketProperties> {
  return {
    ...(typeof type === 'string' && { type }),
    ...(ttl !== undefined && { ttlSeconds: ttl || null }),
    ...(r !== undefined && { r: quorumSpecOf(r) ?? null }),
    ...(w !== undefined && { w: quorumSpecOf(w) ?? null }),
    ...(maxKeys !== undefined && { maxKeys }),
    ...(maxBytes !== undefined && { maxBytes })
  }
}

function describe(bucket: string, { type, ttlSeconds, ...others }: BucketProperties) {
  return { bucket, type, ttl: ttlSeconds, ...others }
}
