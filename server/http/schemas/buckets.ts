import { Type } from 'typebox'
import { count, nullable, text, yesOrNo } from '../../../core/schema-parts.ts'
import { bucketTypes } from '../../../storage/rows/stored-bucket.ts'
import { ttlSecondsMax } from '../../cluster/buckets/bucket-record.ts'
import { quorumMark } from './data.ts'

const asNumber = Type.Integer({ ...quorumMark, minimum: 1 })
const quorum = Type.Union([asNumber, Type.String(quorumMark), Type.Null()], quorumMark)
const quota = (description: string) =>
  Type.Optional(
    nullable(Type.Integer({ minimum: 1, maximum: Number.MAX_SAFE_INTEGER }), { description })
  )
export const bucketPropertyFields = {
  bucket: text('Ignored in a request, so that a response can be sent back unchanged'),
  type: Type.Enum(bucketTypes, {
    description:
      'What happens to concurrent writes. Only a bucket without keys can get another type'
  }),
  ttl: nullable(Type.Integer({ minimum: 0, maximum: ttlSecondsMax }), {
    description: 'Seconds until a value without its own ttl expires; null or 0: never'
  }),
  r: quorum,
  w: quorum,
  maxKeys: quota('The number of keys at which all writes but deletes are refused; null: no quota'),
  maxBytes: quota('The bytes of values at which all writes but deletes are refused; null: no quota')
}
export const bucketSizeFields = {
  keys: count('The keys that have a value. Ignored in a request'),
  bytes: count('The bytes of those values, without the other copies. Ignored in a request')
}
export const bucketSchema = Type.Object(
  { ...bucketPropertyFields, ...bucketSizeFields },
  { title: 'Bucket' }
)
export const bucketPageSchema = Type.Object({
  buckets: Type.Array(bucketSchema),
  cursor: Type.Optional(text('Absent on the last page')),
  isEstimate: Type.Optional(
    yesOrNo('Present if a partition is unreachable or is being counted again')
  )
})
