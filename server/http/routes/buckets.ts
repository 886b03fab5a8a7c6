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
import type { BucketsApi, SizedBucket } from '../../api/data-api.ts'
import type { BucketProperties } from '../../cluster/buckets/bucket-record.ts'
import type { App } from '../http-context.ts'
import { quorumSpecOf } from '../kv/request-options.ts'
import {
  bucketPageSchema,
  bucketPropertyFields,
  bucketSchema,
  bucketSizeFields
} from '../schemas/buckets.ts'
import { bucketParams as params } from '../schemas/data.ts'

const one = jsonResponse(
  'The properties',
  Type.Object(bucketPropertyFields, { title: 'BucketProperties' })
)
const withSize = jsonResponse('The properties and the size', bucketSchema)
const all = jsonResponse('The buckets, sorted in byte order', bucketPageSchema)
/** All buckets with properties fit on one page. */
const pageBucketsMax = 20_000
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

const list = operation('buckets', 'List the buckets that have keys or properties', all)
const get = operation('buckets', 'Read the properties and the size of a bucket', withSize)
const put = operation('buckets', 'Change the named properties, like PATCH', one, ...putErrors)
const patch = operation('buckets', 'Change the named properties of a bucket', one, ...putErrors)
const drop = operation(
  'buckets',
  'Drop a bucket with all its keys and properties',
  { 204: empty('Dropped') },
  ...errors
)
const body = optionalFields(
  {
    ...bucketPropertyFields,
    ...bucketSizeFields,
    type: nullable(bucketPropertyFields.type)
  },
  { title: 'BucketChange' }
)

/** `/buckets`: the properties of the buckets, which every node holds, their sizes, and drops. */
export function registerBucketRoutes(app: App, buckets: BucketsApi): void {
  app.get('/buckets', { schema: { ...list, querystring: pageQuery } }, async ({ grant, query }) => {
    const page = await buckets.list(grant, query.limit ?? pageBucketsMax, query.cursor || null)
    return {
      buckets: page.buckets.map(describeWithSize),
      cursor: page.cursor ?? undefined,
      isEstimate: page.isEstimate || undefined
    }
  })
  app.get('/buckets/:bucket', { schema: { ...get, params } }, async (request) => {
    const { bucket } = request.params
    buckets.checkName(bucket)
    return describeWithSize(await buckets.describe(bucket))
  })

  const change = async (request: FastifyRequest, bucket: string, given: GivenProperties) => {
    buckets.checkName(bucket)
    const named = namedIn(given)
    request.audited = { subject: named }
    await request.call.ticket.stillWanted()
    const onMinority = () => request.call.markMinority()
    return describe(bucket, await buckets.change(request.grant, bucket, named, onMinority))
  }

  app.put('/buckets/:bucket', { schema: { ...put, params, body } }, (request) =>
    change(request, request.params.bucket, request.body)
  )

  app.patch('/buckets/:bucket', { schema: { ...patch, params, body } }, (request) =>
    change(request, request.params.bucket, request.body)
  )

  app.delete('/buckets/:bucket', { schema: { ...drop, params } }, async (request, reply) => {
    const { bucket } = request.params
    buckets.checkName(bucket)
    await request.call.ticket.stillWanted()
    await buckets.drop(request.grant, bucket)
    return reply.code(204).send()
  })
}

type GivenProperties = Static<typeof body>

/** Returns the properties that a request names. Null selects the default of a property, except that it keeps the type. */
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

function describe(bucket: string, properties: BucketProperties): object {
  const { type, ttlSeconds, r, w, maxKeys, maxBytes } = properties
  return { bucket, type, ttl: ttlSeconds, r, w, maxKeys, maxBytes }
}

function describeWithSize({ name, properties, size }: SizedBucket): object {
  return { ...describe(name, properties), keys: size.keys, bytes: size.bytes }
}
