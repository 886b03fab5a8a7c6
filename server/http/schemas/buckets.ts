import { Type } from 'typebox'
import {
  empty,
  json,
  nullable,
  operation,
  optionalFields,
  text
} from '../../../core/schema-parts.ts'
import { ttlSecondsMax } from '../../cluster/buckets/bucket-record.ts'
import { quorumMark } from './data.ts'

const asNumber = Type.Integer({ ...quorumMark, minimum: 1 })
const quorum = Type.Union([asNumber, Type.String(quorumMark), Type.Null()], quorumMark)
const fields = {
  bucket: text('Ignored in a request, so that a response can be sent back unchanged'),
  conflict: Type.Enum(['siblings', 'lww']),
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

export const bucketSchemas = {
  list: operation('buckets', 'List the buckets with non-default properties', all),
  get: operation('buckets', 'Read the properties of a bucket', one, 'bad_key'),
  put: operation('buckets', 'Set the properties of a bucket', one, ...putErrors),
  reset: operation('buckets', 'Restore the defaults', { 204: empty('Restored') }, ...errors),
  body: optionalFields({ ...fields, conflict: nullable(fields.conflict) })
}
