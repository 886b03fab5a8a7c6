import { Type } from 'typebox'
import { text, yesOrNo } from '../../../core/schema-parts.ts'
import { quorumNames } from '../../../ring/replication.ts'
import { bucketTypes } from '../../../storage/rows/stored-bucket.ts'
import { ttlSecondsMax } from '../../cluster/buckets/bucket-record.ts'

export const bucketParams = Type.Object({ bucket: text('Percent-encoded UTF-8') })
export const keyParams = Type.Object({
  ...bucketParams.properties,
  key: text('Percent-encoded UTF-8; %2F for a slash')
})

const quorumChoices = (replicas: number | 'N') =>
  `a number from 1 to ${replicas} (a key has ${replicas} ${replicas === 1 ? 'replica' : 'replicas'}), or a quorum name: one, quorum, all, local_quorum, each_quorum or available`

/** Marks a schema as a quorum, whose limits `withReplicas` adds. */
export const quorumMark = { 'x-takes': quorumChoices('N') }

/** Copies a schema or a document and limits its quorums. The number of replicas can change while a node runs. */
export function withReplicas<Schema>(schema: Schema, replicas: number): Schema {
  const counts = Array.from({ length: replicas }, (_, index) => index + 1)
  const limits: Record<string, object> = {
    string: { pattern: `^(${[...counts, ...quorumNames].join('|')})$` },
    integer: { maximum: replicas }
  }
  const limited = (_name: string, value: { type?: string; 'x-takes'?: string } | null) =>
    value?.['x-takes'] === quorumMark['x-takes']
      ? { ...value, ...limits[value.type ?? ''], 'x-takes': quorumChoices(replicas) }
      : value
  return JSON.parse(JSON.stringify(schema, limited))
}

export const dataQuery = {
  r: Type.String({ ...quorumMark, description: `The read quorum: ${quorumMark['x-takes']}` }),
  w: Type.String({ ...quorumMark, description: `The write quorum: ${quorumMark['x-takes']}` }),
  sloppy: yesOrNo('false: fallbacks do not count towards the quorum'),
  timeout: Type.Integer({ minimum: 1, maximum: 600_000, description: 'Milliseconds' })
}

export const writeQuery = {
  ...dataQuery,
  bucketType: Type.Enum(bucketTypes, {
    description: 'A write gets 409 if its bucket has another type'
  })
}

export const ttlSchema = Type.Integer({
  minimum: 0,
  maximum: ttlSecondsMax,
  description: 'Seconds until the value expires; 0: never, even if the bucket has a ttl'
})

export const keepTtlSchema = yesOrNo(
  'true: a key that has a value keeps its expiry, and ttl applies only to a new one'
)
export const keepMetaSchema = yesOrNo(
  'true: a key that has a value keeps its metadata. A consistent key needs its ETag in If-Match'
)

/** A UUID of version 7 (RFC 9562). */
export const uuidV7Pattern =
  '^[0-9a-fA-F]{8}-[0-9a-fA-F]{4}-7[0-9a-fA-F]{3}-[89abAB][0-9a-fA-F]{3}-[0-9a-fA-F]{12}$'

export const idempotencyKeySchema = Type.String({
  pattern: uuidV7Pattern,
  'x-takes': 'a UUID of version 7',
  description:
    'In a consistent bucket: a UUID of version 7. All requests with it together take effect once, and get the same response'
})

export const smallAmount = Type.Integer({
  minimum: Number.MIN_SAFE_INTEGER,
  maximum: Number.MAX_SAFE_INTEGER,
  description: '1 if it is absent'
})

/** Matches exactly the signed integers of 64 bits. A JSON number would round the large ones. */
function int64Pattern(): string {
  const limit = String(2n ** 63n)
  // A smaller number of the same length shares a prefix with the limit, and then has a smaller digit.
  const below = [...limit].flatMap((digit, i) =>
    digit === '0'
      ? []
      : `${limit.slice(0, i)}[${i === 0 ? 1 : 0}-${Number(digit) - 1}][0-9]{${limit.length - i - 1}}`
  )
  return `^(0|-${limit}|-?([1-9][0-9]{0,17}|${below.join('|')}))$`
}

export const int64Amount = Type.String({
  pattern: int64Pattern(),
  'x-takes': 'a whole number that fits in 64 bits',
  description: 'A whole number of 64 bits, which may be negative; 1 if it is absent'
})

const minorityMeaning = 'true if the quorum `available` had no majority; absent otherwise'
export const minorityHeader = { 'X-Minority': text(minorityMeaning) }
export const minorityField = Type.Optional(Type.Boolean({ description: minorityMeaning }))

export const dataErrors = ['bad_parameter', 'not_ready', 'overloaded'] as const
export const quorumErrors = ['bad_key', ...dataErrors, 'quorum_unavailable', 'timeout'] as const
