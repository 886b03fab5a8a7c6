/** The OpenAPI schemas of the routes under `/kv/{bucket}/{key}`. Only their queries are validated against them. */

import { Type } from 'typebox'
import { documentDepthMax, patchOperationsMax } from '../../../core/limits.ts'
import {
  anyText,
  dateTime,
  empty,
  nullable,
  operation,
  optionalFields,
  problems,
  text
} from '../../../core/schema-parts.ts'
import {
  dataQuery,
  idempotencyKeySchema,
  int64Amount,
  keepMetaSchema,
  keepTtlSchema,
  keyParams,
  minorityHeader,
  quorumErrors,
  smallAmount,
  ttlSchema,
  writeQuery
} from './data.ts'

export const keyPath = '/kv/:bucket/:key'

const bytes = Type.Unsafe<unknown>({ type: 'string', format: 'binary' })

const requestHeaders = {
  'Causal-Context': text('The unchanged Causal-Context of an earlier response for this key'),
  'If-Match': text('412 if the key has another ETag')
}
const writeConditions = {
  ...requestHeaders,
  'If-Match': text(
    '412 if the key has another ETag. Atomic only in a consistent bucket, and 409 in an lww or crdt bucket'
  ),
  'If-None-Match': text('*: 412 if the key has a value. 409 unless the bucket is consistent'),
  'Idempotency-Key': idempotencyKeySchema,
  Prefer: text(
    'first-attempt: no request has had this Idempotency-Key, so any bucket may serve it'
  ),
  'Content-Digest': text('400 unless the body has this digest, as in sha-256=:BASE64:'),
  'Content-MD5': text('400 unless the body has this MD5, in base64')
}

const quorumHeaders = {
  'Causal-Context': text('The versions that the client has now seen; opaque'),
  'X-Revision': text(
    'In a consistent bucket: a decimal number of 64 bits that grows with each write of the key'
  ),
  'X-Replicas': text('Replicas that answered / were asked'),
  'X-Hinted': text('The answers that came from fallbacks; absent if there are none'),
  ...minorityHeader
}
const keyHeaders = { ...quorumHeaders, ETag: text('Identifies the write, or the set of siblings') }
const deletedHeader = { 'X-Deleted': text('true if the key was deleted, or has expired') }
const valueHeaders = {
  ...keyHeaders,
  'X-Expires': text('When the value expires; absent if it never does')
}

const oneValue = {
  description: 'The value, with its Content-Type',
  headers: {
    ...valueHeaders,
    'Last-Modified': text('When the value was written'),
    'Accept-Ranges': text('bytes'),
    'X-Meta-*': text('The metadata that was written with the value')
  },
  content: { '*/*': { schema: bytes } }
}
const siblingSchema = Type.Object(
  {
    value: text('base64'),
    contentType: anyText,
    lastModified: dateTime,
    expires: nullable(dateTime, { description: 'null: never' }),
    meta: Type.Record(anyText, anyText),
    etag: anyText,
    revision: Type.Optional(text('In a consistent bucket: as X-Revision'))
  },
  { title: 'Sibling' }
)
const siblingList = Type.Object(
  {
    detail: text('How to resolve the conflict'),
    siblings: Type.Array(siblingSchema)
  },
  { title: 'Siblings' }
)
const siblings = {
  description: 'Siblings: the values of concurrent writes',
  headers: keyHeaders,
  content: { 'application/json': { schema: siblingList }, 'multipart/mixed': { schema: bytes } }
}

const keyErrors = [...quorumErrors, 'bad_context', 'precondition_failed', 'bucket_dropped'] as const
const idempotencyErrors = [
  'idempotency_unsupported',
  'idempotency_key_expired',
  'idempotency_key_reused'
] as const
const writeErrors = [
  ...keyErrors,
  ...idempotencyErrors,
  'too_many_siblings',
  'disk_full',
  'quota_exceeded',
  'wrong_type'
] as const

const getResponses = {
  200: oneValue,
  206: {
    ...oneValue,
    description: 'The part of the value that Range selects',
    headers: { ...oneValue.headers, 'Content-Range': text('bytes FIRST-LAST/SIZE') }
  },
  300: siblings,
  304: empty('Not modified', valueHeaders),
  404: { ...problems('not_found')[404], headers: { ...quorumHeaders, ...deletedHeader } },
  412: { ...problems('precondition_failed')[412], headers: quorumHeaders },
  416: {
    ...problems('range_not_satisfiable')[416],
    headers: { ...valueHeaders, 'Content-Range': text('bytes */SIZE') }
  }
}

const wait = Type.Integer({
  minimum: 0,
  maximum: 3600,
  description: 'With If-None-Match: the seconds to wait for the key to differ, or with *, to exist'
})

export const getSchema = {
  ...operation('data', 'Read a key', getResponses, ...keyErrors, 'stale'),
  params: keyParams,
  querystring: optionalFields({ ...dataQuery, sibling: text('The ETag of one sibling'), wait }),
  headers: optionalFields({
    ...requestHeaders,
    'If-None-Match': text(
      '304 if the value still has this ETag. Siblings get a 304 only with wait'
    ),
    Range: text('One range of a GET: bytes=FIRST-LAST, bytes=FIRST- or bytes=-COUNT'),
    'If-Range': text('Range applies only if the value still has this ETag'),
    Accept: text('multipart/mixed: one part per sibling')
  })
}

/** The parts of the request that the writes share. */
const writeParts = {
  params: keyParams,
  querystring: optionalFields({ ...writeQuery, ttl: ttlSchema }),
  headers: optionalFields(writeConditions)
}

const putResponses = {
  200: { ...oneValue, description: 'With ?return=body: the current value' },
  204: empty('Written', valueHeaders),
  300: { ...siblings, description: 'With ?return=body: the current siblings' }
}
const returnBody = Type.Literal('body', { description: 'Respond as to a GET, with 200 or 300' })

export const putSchema = {
  ...operation('data', 'Write a key', putResponses, ...writeErrors, 'bad_body', 'value_too_large'),
  // OpenAPI has no wildcard for parameters, so a generated client would send the name with its star.
  description: 'The headers whose names begin with X-Meta- are stored with the value.',
  params: keyParams,
  querystring: optionalFields({
    ...writeQuery,
    ttl: ttlSchema,
    keepTtl: keepTtlSchema,
    keepMeta: keepMetaSchema,
    sibling: text('The ETag of the one sibling whose expiry and metadata the new value keeps'),
    return: returnBody
  }),
  headers: optionalFields(writeConditions),
  // A generated client needs one specific type, which it can send.
  consumes: ['application/octet-stream', '*/*'],
  body: bytes
}

const fieldPointer = Type.String({
  pattern: `^(/([^/~]|~[01])*){1,${documentDepthMax}}$`,
  description: 'The JSON Pointer of a field'
})
const documentOperation = Type.Union([
  Type.Object({ op: Type.Enum(['increment']), path: fieldPointer, by: Type.Optional(smallAmount) }),
  Type.Object({
    op: Type.Enum(['add', 'remove', 'set']),
    path: fieldPointer,
    value: Type.Unknown({ description: 'Any JSON value' })
  }),
  Type.Object({ op: Type.Enum(['delete']), path: fieldPointer })
])
const patchResponses = {
  200: {
    description: 'The document after the patch',
    headers: { ...valueHeaders, 'Last-Modified': text('When it was last patched') },
    content: { 'application/json': { schema: Type.Record(anyText, Type.Unknown()) } }
  },
  204: empty('Applied, but the node has no memory left to send the document', keyHeaders)
}

export const patchSchema = {
  ...operation(
    'data',
    'Apply operations to a document in a crdt bucket',
    patchResponses,
    ...writeErrors,
    'stale',
    'bad_body',
    'value_too_large'
  ),
  ...writeParts,
  querystring: optionalFields({ ...writeQuery, ttl: ttlSchema, keepTtl: keepTtlSchema }),
  body: Type.Object({
    ops: Type.Array(documentOperation, { minItems: 1, maxItems: patchOperationsMax }),
    ttl: Type.Optional(ttlSchema)
  })
}

const deleted = empty('Deleted, or the key had no value', keyHeaders)

export const deleteSchema = {
  ...operation('data', 'Delete a key', { 204: deleted }, ...writeErrors),
  ...writeParts,
  querystring: optionalFields(writeQuery)
}

const newNumber = {
  description: 'The new number',
  headers: valueHeaders,
  content: { 'text/plain': { schema: anyText } }
}
const commandErrors = [
  ...quorumErrors,
  'bad_context',
  ...idempotencyErrors,
  'precondition_failed',
  'bucket_dropped',
  'disk_full',
  'quota_exceeded',
  'wrong_type'
] as const

export const incrementSchema = {
  ...operation(
    'data',
    'Add to a number in a consistent bucket; ttl applies if the key is new',
    { 200: newNumber },
    ...commandErrors
  ),
  ...writeParts,
  querystring: optionalFields({ ...writeQuery, by: int64Amount, ttl: ttlSchema })
}

const touched = empty('The key has the new expiry, and a new revision', valueHeaders)

export const touchSchema = {
  ...operation(
    'data',
    'Set the expiry of a key in a consistent bucket',
    { 204: touched },
    ...commandErrors,
    'not_found'
  ),
  ...writeParts
}
