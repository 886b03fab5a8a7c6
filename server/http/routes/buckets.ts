import type { FastifyRequest } from 'fastify'
import { type Static, Type } from 'typebox'
import {
  empty,
  json,
  nullable,
  operation,
  optionalFields,
  text
} from '../../../core/schema-parts.ts'
import { bucketTypes } from '../../../storage/rows/stored-bucket.ts'
import { hasBucket } from '../../cluster/access/permissions.ts'
import {
  type BucketProperties,
  isDefault,
  ttlSecondsMax
} from '../../cluster/buckets/bucket-record.ts'
import type { Node } from '../../node/node.ts'
import { changeBucket, dropBucket } from '../../requests/change-bucket.ts'
import { quorumOf } from '../kv/request-options.ts'
import type { App } from '../response.ts'
import { bucketParams as params, quorumMark } from '../schemas/data.ts'

const asNumber = Type.Integer({ ...quorumMark, minimum: 1 })
const quorum = Type.Union([asNumber, Type.String(quorumMark), Type.Null()], quorumMark)
const fields = {
  bucket: text('Ignored in a request, so that a response can be sent back unchanged'),
  type: Type.Enum(bucketTypes, {
    description:
      'What happens to concurrent writes. Only a bucket without keys can get another type'
  }),
  ttl: nullable(Type.Integer({ minimum: 0, maximum: ttlSecondsMax }), {
    description: 'Seconds until a value without its own ttl expires; null or 0: never'
  }),
  r: quorum,
  w: quorum
}
const bucket = Type.Object(fields)
const one = { 200: json('The properties', bucket) }
const all = { 200: json('The buckets', Type.Object({ buckets: Type.Array(bucket) })) }
const errors = [
  'bad_key',
  'bad_parameter',
  'not_ready',
  'overloaded',
  'quorum_unavailable',
  'disk_full'
] as const
const putErrors = [...errors, 'bad_body', 'value_too_large', 'bucket_not_empty', 'timeout'] as const

const bucketSchemas = {
  list: operation('buckets', 'List the buckets with non-default properties', all),
  get: operation('buckets', 'Read the properties of a bucket', one, 'bad_key'),
  put: operation(
    'buckets',
    'Set all properties of a bucket; without `type` it keeps its type',
    one,
    ...putErrors
  ),
  patch: operation('buckets', 'Change the named properties of a bucket', one, ...putErrors),
  drop: operation(
    'buckets',
    'Drop a bucket with all its keys and properties',
    { 204: empty('Dropped') },
    ...errors
  ),
  body: optionalFields({ ...fields, type: nullable(fields.type) })
}

/** `/buckets`: the properties of the buckets, which every node holds, and drops. */
export function registerBucketRoutes(app: App, node: Node): void {
  const { cluster } = node
  const { list, get, put, patch, drop, body } = bucketSchemas

  app.get('/buckets', { schema: list }, ({ grant }) => ({
    buckets: [...cluster.buckets]
      .filter(([bucket]) => hasBucket(grant, bucket))
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .flatMap(([bucket, { properties }]) =>
        isDefault(properties) ? [] : describe(bucket, properties)
      )
  }))

  app.get('/buckets/:bucket', { schema: { ...get, params } }, (request) => {
    const { bucket } = request.params
    node.data.checkName('bucket', bucket)
    return describe(bucket, cluster.propertiesOf(bucket))
  })

  const change = async (request: FastifyRequest, bucket: string, given: GivenProperties) => {
    node.data.checkName('bucket', bucket)
    const named = namedIn(given)
    Object.assign(request.audited, { subject: named })
    await request.call.ticket.checkStillWanted()
    return describe(bucket, (await changeBucket(node, bucket, named)).properties)
  }

  app.put('/buckets/:bucket', { schema: { ...put, params, body } }, (request) =>
    change(request, request.params.bucket, { ttl: null, r: null, w: null, ...request.body })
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

type GivenProperties = Static<typeof bucketSchemas.body>

/** Null selects the default of a property, except that it keeps the type. */
function namedIn({ type, ttl, r, w }: GivenProperties): Partial<BucketProperties> {
  return {
    ...(typeof type === 'string' && { type }),
    ...(ttl !== undefined && { ttlSeconds: ttl || null }),
    ...(r !== undefined && { r: quorumOf(r) ?? null }),
    ...(w !== undefined && { w: quorumOf(w) ?? null })
  }
}

function describe(bucket: string, { type, ttlSeconds, r, w }: BucketProperties) {
  return { bucket, type, ttl: ttlSeconds, r, w }
}
