import { type Static, Type } from 'typebox'
import { batchOperationsMax, siblingsCeiling } from '../../../core/limits.ts'
import {
  anyText,
  count,
  jsonResponse,
  nullable,
  operation,
  optionalFields,
  text,
  yesOrNo
} from '../../../core/schema-parts.ts'
import { bucketTypes } from '../../../storage/rows/stored-bucket.ts'
import {
  dataErrors,
  idempotencyKeySchema,
  int64Amount,
  keepMetaSchema,
  keepTtlSchema,
  minorityField,
  smallAmount,
  ttlSchema,
  writeQuery
} from './data.ts'

export const metaSchema = Type.Record(anyText, anyText, { 'x-takes': 'a JSON object of strings' })

const givenSibling = Type.Object(
  {
    value: text('base64'),
    ...optionalFields({
      contentType: anyText,
      meta: metaSchema,
      expires: nullable(text("ISO 8601; null: never; absent: the bucket's ttl")),
      lastModified: text('ISO 8601; only selects the winner for an lww bucket'),
      etag: text('Ignored, so that the siblings of a read can be sent back unchanged'),
      revision: text('Ignored, like etag')
    }).properties
  },
  { additionalProperties: false }
)

export type SiblingJson = Static<typeof givenSibling>

export const etags = (header: string) =>
  Type.String({
    maxLength: 1024,
    description: `For a write: as the header ${header}`,
    'x-takes': 'a string of at most 1024 characters'
  })

const batchOperation = Type.Object(
  {
    op: Type.Enum(['get', 'put', 'patch', 'delete', 'set', 'increment', 'touch']),
    bucket: anyText,
    key: anyText,
    ...optionalFields({
      value: text('base64'),
      context: nullable(text('From an earlier result; null or empty: none')),
      contentType: anyText,
      meta: metaSchema,
      ttl: nullable(ttlSchema),
      keepTtl: keepTtlSchema,
      keepMeta: keepMetaSchema,
      ifMatch: etags('If-Match'),
      ifNoneMatch: etags('If-None-Match'),
      onlySeen: yesOrNo(
        'For a delete with a context: in a crdt bucket, 412 if the key has changed'
      ),
      idempotencyKey: idempotencyKeySchema,
      by: Type.Union([smallAmount, int64Amount]),
      siblings: Type.Array(givenSibling, { maxItems: siblingsCeiling }),
      ops: Type.Array(Type.Unknown(), { description: 'For a patch: as in PATCH' }),
      state: yesOrNo('For a get: return a document as its state, which a set accepts'),
      ifPresent: Type.Enum(['replace', 'keep', 'add']),
      type: Type.Enum(bucketTypes),
      copies: Type.Integer({ minimum: 1, maximum: siblingsCeiling })
    }).properties
  },
  { title: 'BatchOperation', additionalProperties: false }
)

export type BatchOperation = Static<typeof batchOperation>

export const batchResult = Type.Object(
  {
    status: count('The status that the operation would have as a single request'),
    minority: minorityField
  },
  {
    title: 'BatchResult',
    description:
      'A get or a patch adds the fields of a sibling, or `siblings`; a put adds context, etag and expires; a write in a consistent bucket adds revision; an increment adds the new number as value; a set adds outcome, written and generation; an error adds the fields of a problem'
  }
)

const results = Type.Object({ atomic: Type.Literal(false), results: Type.Array(batchResult) })
const batchResponses = jsonResponse('One result per operation, in order', results)
const ops = Type.Array(batchOperation, { maxItems: batchOperationsMax })

export const batchSchema = {
  ...operation(
    'data',
    'Run several operations in one request; not atomic',
    batchResponses,
    'bad_body',
    'value_too_large',
    ...dataErrors
  ),
  querystring: optionalFields(writeQuery),
  body: Type.Object({ ops }, { additionalProperties: false })
}
