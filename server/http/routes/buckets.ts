import { Type } from 'typebox'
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
import { changeBucket, resetBucket } from '../../requests/change-bucket.ts'
import { quorumOf } from '../kv/request-options.ts'
import type { App } from '../response.ts'
import { bucketParams as params, quorumMark } from '../schemas/data.ts'

const asNumber = Type.Integer({ ...quorumMark, minimum: 1 })
const quorum = Type.Union([asNumber, Type.String(quorumMark), Type.Null()], quorumMark)
const fields = {
  bucket: text('Ignored in a request, so that a response can be sent back unchanged'),
  type: Type.Enum(bucketTypes),
  ttl: nullable(Type.Integer({ minimum: 0, maximum: ttlSecondsMax }), {
    description: 'Seconds until a value without its own ttl expires; null or 0: never'
  }),
  r: quorum,
  w: quorum
}
const bucket = Type.Object(fields)
const one = { 200: json('The properties', bucket) }
const all = { 200: json('The buckets', Type.Object({ buckets: Type.Array(bucket) })) }
const errors = ['bad_key', 'not_ready', 'overloaded', 'quorum_unavailable', 'disk_full'] as const
const putErrors = [...errors, 'bad_body', 'value_too_large'] as const

const bucketSchemas = {
  list: operation('buckets', 'List the buckets with non-default properties', all),
  get: operation('buckets', 'Read the properties of a bucket', one, 'bad_key'),
  put: operation('buckets', 'Set the properties of a bucket', one, ...putErrors),
  reset: operation('buckets', 'Restore the defaults', { 204: empty('Restored') }, ...errors),
  body: optionalFields({ ...fields, type: nullable(fields.type) })
}

/** `/buckets`: bucket properties, which every node holds. */
export function registerBucketRoutes(app: App, node: Node): void {
  const { cluster } = node
  const { list, get, put, reset, body } = bucketSchemas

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

  app.put('/buckets/:bucket', { schema: { ...put, params, body } }, async (request) => {
    const { bucket } = request.params
    node.data.checkName('bucket', bucket)
    const { type, ttl, r, w } = request.body
    const properties = {
      type: type ?? cluster.propertiesOf(bucket).type,
      ttlSeconds: ttl || null,
      r: quorumOf(r) ?? null,
      w: quorumOf(w) ?? null
    }
    Object.assign(request.audited, { subject: properties })
    await request.call.ticket.checkStillWanted()
    await changeBucket(node, bucket, properties)
    return describe(bucket, properties)
  })

  app.delete('/buckets/:bucket', { schema: { ...reset, params } }, async (request, reply) => {
    const { bucket } = request.params
    node.data.checkName('bucket', bucket)
    await request.call.ticket.checkStillWanted()
    await resetBucket(node, bucket)
    return reply.code(204).send()
  })
}

function describe(bucket: string, { type, ttlSeconds, r, w }: BucketProperties) {
  return { bucket, type, ttl: ttlSeconds, r, w }
}
