import { type Static, Type } from 'typebox'
import { batchOperationsMax, siblingsCeiling } from '../../../core/limits.ts'
import {
  count,
  json,
  nullable,
  operation,
  optionalFields,
  text
} from '../../../core/schema-parts.ts'
import { bucketTypes } from '../../../storage/rows/stored-bucket.ts'
import { dataErrors, dataQuery, int64Amount, smallAmount, ttlSchema } from './data.ts'

const givenSibling = Type.Object(
  {
    value: text('base64'),
    contentType: Type.Optional(Type.String()),
    meta: Type.Optional(
      Type.Record(Type.String(), Type.String(), { 'x-takes': 'a JSON object of strings' })
    ),
    expires: Type.Optional(nullable(text("ISO 8601; null: never; absent: the bucket's ttl"))),
    lastModified: Type.Optional(text('ISO 8601; only selects the winner for an lww bucket')),
    etag: Type.Optional(text('Ignored, so that the siblings of a read can be sent back unchanged')),
    revision: Type.Optional(text('Ignored, like etag'))
  },
  { additionalProperties: false }
)

export type SiblingJson = Static<typeof givenSibling>

const etags = (header: string) =>
  Type.String({
    maxLength: 1024,
    description: `For a write: as the header ${header}`,
    'x-takes': 'a string of at most 1024 characters'
  })

const batchOperation = Type.Object(
  {
    op: Type.Enum(['get', 'put', 'patch', 'delete', 'set', 'increment', 'touch']),
    bucket: Type.String(),
    key: Type.String(),
    value: Type.Optional(text('base64')),
    context: Type.Optional(nullable(text('From an earlier result; null or empty: none'))),
    contentType: Type.Optional(Type.String()),
    ttl: Type.Optional(nullable(ttlSchema)),
    ifMatch: Type.Optional(etags('If-Match')),
    ifNoneMatch: Type.Optional(etags('If-None-Match')),
    by: Type.Optional(Type.Union([smallAmount, int64Amount])),
    siblings: Type.Optional(Type.Array(givenSibling, { maxItems: siblingsCeiling })),
    ops: Type.Optional(Type.Array(Type.Unknown(), { description: 'For a patch: as in PATCH' })),
    state: Type.Optional(
      Type.Boolean({
        description: 'For a get: return a document as its state, which a set accepts'
      })
    ),
    ifPresent: Type.Optional(Type.Enum(['replace', 'keep', 'add'])),
    type: Type.Optional(Type.Enum(bucketTypes)),
    copies: Type.Optional(Type.Integer({ minimum: 1, maximum: siblingsCeiling }))
  },
  { additionalProperties: false }
)

export type BatchOperation = Static<typeof batchOperation>

const batchResult = Type.Object(
  { status: count('The status that the operation would have as a single request') },
  {
    description:
      'A get or a patch adds the fields of a sibling, or `siblings`; a put adds context, etag and expires; a write in a consistent bucket adds revision; an increment adds the new number as value; a set adds outcome, written and generation; an error adds the fields of a problem'
  }
)

const results = Type.Object({ atomic: Type.Literal(false), results: Type.Array(batchResult) })
const batchResponses = { 200: json('One result per operation, in order', results) }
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
  querystring: optionalFields(dataQuery),
  body: Type.Object({ ops }, { additionalProperties: false })
}
