import { type Static, Type } from 'typebox'
import { atomicKeysMax } from '../../../core/limits.ts'
import {
  anyText,
  jsonResponse,
  nullable,
  operation,
  optionalFields,
  text,
  yesOrNo
} from '../../../core/schema-parts.ts'
import { batchResult, etags, metaSchema } from './batch.ts'
import { bucketParams, idempotencyKeySchema, quorumErrors, ttlSchema, writeQuery } from './data.ts'

export const atomicPath = '/atomic/:bucket'

const conditions = { ifMatch: etags('If-Match'), ifNoneMatch: etags('If-None-Match') }
const closed = { additionalProperties: false }

const check = Type.Object({ key: anyText, ...optionalFields(conditions).properties }, closed)

const write = Type.Object(
  {
    op: Type.Enum(['put', 'delete']),
    key: anyText,
    ...optionalFields({
      value: text('base64'),
      contentType: anyText,
      ttl: nullable(ttlSchema),
      meta: metaSchema,
      keepTtl: yesOrNo('Keep the expiry of the value whose ETag is in ifMatch'),
      ...conditions
    }).properties
  },
  closed
)

const body = Type.Object(
  optionalFields({
    checks: Type.Array(check, { maxItems: atomicKeysMax }),
    ops: Type.Array(write, { maxItems: atomicKeysMax }),
    gets: Type.Array(anyText, {
      maxItems: atomicKeysMax,
      description: 'Keys to read at one instant, without checks and ops'
    })
  }).properties,
  closed
)

export type AtomicBody = Static<typeof body>

const { timeout, bucketType } = writeQuery

export const atomicSchema = {
  ...operation(
    'data',
    'Check and write several keys of a consistent bucket, all or nothing, or read a snapshot',
    jsonResponse(
      'All checks have held, and all writes have taken effect. With gets: one result for each key, as in a batch',
      Type.Union([
        Type.Object({ committed: Type.Literal(true) }),
        Type.Object({ results: Type.Array(batchResult) })
      ])
    ),
    'bad_body',
    'wrong_type',
    'conflict',
    'idempotency_key_expired',
    'precondition_failed',
    'value_too_large',
    'idempotency_key_reused',
    'disk_full',
    'quota_exceeded',
    ...quorumErrors
  ),
  params: bucketParams,
  querystring: optionalFields({ timeout, bucketType }),
  headers: optionalFields({ 'Idempotency-Key': idempotencyKeySchema }),
  body
}
