import { type Static, Type } from 'typebox'
import {
  batchOperationsMax,
  documentDepthMax,
  listLimitMax,
  patchOperationsMax,
  siblingsCeiling
} from '../../../core/limits.ts'
import {
  count,
  dateTime,
  empty,
  json,
  nullable,
  operation,
  optionalFields,
  problems,
  text
} from '../../../core/schema-parts.ts'
import { quorumNames } from '../../../ring/replication.ts'
import { ttlSecondsMax } from '../../cluster/buckets/bucket-record.ts'

export const bucketParams = Type.Object({ bucket: text('Percent-encoded UTF-8') })
export const keyParams = Type.Object({
  ...bucketParams.properties,
  key: text('Percent-encoded UTF-8; %2F for a slash')
})

const quorumChoices = (replicas: number | 'N') =>
  `a number of the ${replicas} replicas of a key, 1 to ${replicas}, or one, quorum, all, local_quorum or each_quorum`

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

const dataQuery = {
  r: Type.String({ ...quorumMark, description: `The read quorum: ${quorumMark['x-takes']}` }),
  w: Type.String({ ...quorumMark, description: `The write quorum: ${quorumMark['x-takes']}` }),
  sloppy: Type.Boolean({ description: 'false: fallbacks do not count towards the quorum' }),
  timeout: Type.Integer({ minimum: 1, maximum: 600_000, description: 'Milliseconds' })
}

const ttl = Type.Integer({
  minimum: 0,
  maximum: ttlSecondsMax,
  description: 'Seconds until the value expires; 0: never, even if the bucket has a ttl'
})
const bytes = Type.Unsafe<unknown>({ type: 'string', format: 'binary' })

const requestHeaders = {
  'Causal-Context': text('The unchanged Causal-Context of an earlier response for this key'),
  'If-Match': text('412 if the key has another ETag')
}
const writeConditions = {
  ...requestHeaders,
  'If-Match': text(
    'Excludes no other writer, except in a consistent bucket. 412 if the key has another ETag'
  ),
  'If-None-Match': text(
    'Excludes no other writer, except in a consistent bucket. *: 412 if the key has a value'
  ),
  'If-Unmodified-Since': text('412 if the value is newer, in whole seconds')
}

const quorumHeaders = {
  'Causal-Context': text('The versions that the client has now seen; opaque'),
  'X-Revision': text(
    'In a consistent bucket: a decimal number of 64 bits that grows with each write of the key'
  ),
  'X-Replicas': text('Replicas that answered / were asked'),
  'X-Hinted': text('The answers that came from fallbacks; absent if there are none')
}
const keyHeaders = { ...quorumHeaders, ETag: text('Identifies the write, or the set of siblings') }
const deletedHeader = { 'X-Deleted': text('true if the key was deleted, or has expired') }
const expires = { 'X-Expires': text('When the value expires; absent if it never does') }

const oneValue = {
  description: 'The value, with its Content-Type',
  headers: {
    ...keyHeaders,
    ...expires,
    'Last-Modified': text('When the value was written'),
    'Accept-Ranges': text('bytes'),
    'X-Meta-*': text('The metadata that was written with the value')
  },
  content: { '*/*': { schema: bytes } }
}
export const siblingSchema = Type.Object({
  value: text('base64'),
  contentType: Type.String(),
  lastModified: dateTime,
  expires: nullable(dateTime, { description: 'null: never' }),
  meta: Type.Record(Type.String(), Type.String()),
  etag: Type.String(),
  revision: Type.Optional(text('In a consistent bucket: as X-Revision'))
})
const siblingList = Type.Object({
  detail: text('How to resolve the conflict'),
  siblings: Type.Array(siblingSchema)
})
const siblings = {
  description: 'Siblings: the values of concurrent writes',
  headers: keyHeaders,
  content: { 'application/json': { schema: siblingList }, 'multipart/mixed': { schema: bytes } }
}

const dataErrors = ['bad_parameter', 'not_ready', 'overloaded'] as const
const quorumErrors = ['bad_key', ...dataErrors, 'quorum_unavailable', 'timeout'] as const
const keyErrors = [...quorumErrors, 'bad_context', 'precondition_failed', 'bucket_dropped'] as const
const writeErrors = [...keyErrors, 'too_many_siblings', 'disk_full'] as const

const getResponses = {
  200: oneValue,
  206: {
    ...oneValue,
    description: 'The part of the value that Range selects',
    headers: { ...oneValue.headers, 'Content-Range': text('bytes FIRST-LAST/SIZE') }
  },
  300: siblings,
  304: empty('Not modified', { ...keyHeaders, ...expires }),
  404: { ...problems('not_found')[404], headers: { ...quorumHeaders, ...deletedHeader } },
  412: { ...problems('precondition_failed')[412], headers: quorumHeaders },
  416: {
    ...problems('range_not_satisfiable')[416],
    headers: { ...keyHeaders, ...expires, 'Content-Range': text('bytes */SIZE') }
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
    'If-None-Match': text('304 if the key still has this ETag'),
    Range: text('One range of a GET: bytes=FIRST-LAST, bytes=FIRST- or bytes=-COUNT'),
    'If-Range': text('Range applies only if the value still has this ETag'),
    Accept: text('multipart/mixed: one part per sibling')
  })
}

const putResponses = {
  200: { ...oneValue, description: 'With ?return=body: the current value' },
  204: empty('Written', { ...keyHeaders, ...expires }),
  300: { ...siblings, description: 'With ?return=body: the current siblings' }
}
const returnBody = Type.Literal('body', { description: 'Respond as to a GET, with 200 or 300' })

export const putSchema = {
  ...operation(
    'data',
    'Write a key',
    putResponses,
    ...writeErrors,
    'value_too_large',
    'wrong_type'
  ),
  params: keyParams,
  querystring: optionalFields({ ...dataQuery, ttl, return: returnBody }),
  headers: optionalFields({ ...writeConditions, 'X-Meta-*': text('Stored with the value') }),
  consumes: ['*/*'],
  body: bytes
}

const path = Type.String({
  pattern: `^(/([^/~]|~[01])*){1,${documentDepthMax}}$`,
  description: 'The JSON Pointer of a field'
})
const by = Type.Integer({
  minimum: Number.MIN_SAFE_INTEGER,
  maximum: Number.MAX_SAFE_INTEGER,
  description: '1 if it is absent'
})
const documentOperation = Type.Union([
  Type.Object({ op: Type.Enum(['increment']), path, by: Type.Optional(by) }),
  Type.Object({
    op: Type.Enum(['add', 'remove', 'set']),
    path,
    value: Type.Unknown({ description: 'Any JSON value' })
  }),
  Type.Object({ op: Type.Enum(['delete']), path })
])
const patchResponses = {
  200: {
    description: 'The document after the patch',
    headers: { ...keyHeaders, ...expires, 'Last-Modified': text('When it was last patched') },
    content: { 'application/json': { schema: Type.Record(Type.String(), Type.Unknown()) } }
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
    'value_too_large',
    'wrong_type'
  ),
  params: keyParams,
  querystring: optionalFields({ ...dataQuery, ttl }),
  headers: optionalFields(writeConditions),
  body: Type.Object({
    ops: Type.Array(documentOperation, { minItems: 1, maxItems: patchOperationsMax }),
    ttl: Type.Optional(ttl)
  })
}

const deleted = empty('Deleted, or the key had no value', keyHeaders)

export const deleteSchema = {
  ...operation('data', 'Delete a key', { 204: deleted }, ...writeErrors),
  params: keyParams,
  querystring: optionalFields(dataQuery),
  headers: optionalFields(writeConditions)
}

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

const amount = Type.String({
  pattern: int64Pattern(),
  'x-takes': 'a whole number that fits in 64 bits',
  description: 'A whole number of 64 bits, which may be negative; 1 if it is absent'
})
const sum = {
  description: 'The new number',
  headers: { ...keyHeaders, ...expires },
  content: { 'text/plain': { schema: Type.String() } }
}
const commandErrors = [
  ...quorumErrors,
  'precondition_failed',
  'bucket_dropped',
  'disk_full',
  'wrong_type'
] as const

export const incrementSchema = {
  ...operation(
    'data',
    'Add to a number in a consistent bucket; ttl applies if the key is new',
    { 200: sum },
    ...commandErrors
  ),
  params: keyParams,
  querystring: optionalFields({ ...dataQuery, by: amount, ttl }),
  headers: optionalFields(writeConditions)
}

const touched = empty('The key has the new expiry, and a new revision', {
  ...keyHeaders,
  ...expires
})

export const touchSchema = {
  ...operation(
    'data',
    'Set the expiry of a key in a consistent bucket',
    { 204: touched },
    ...commandErrors,
    'not_found'
  ),
  params: keyParams,
  querystring: optionalFields({ ...dataQuery, ttl }),
  headers: optionalFields(writeConditions)
}

export const listLimitDefault = 1000

const cursor = nullable(Type.String(), { description: 'null on the last page' })
const item = Type.Object(
  {
    key: Type.String(),
    status: count('200, or 300 for siblings'),
    context: nullable(Type.String())
  },
  {
    description:
      'As the result of a get in a batch, with the fields of a sibling or with `siblings`'
  }
)
const items = Type.Optional(Type.Array(item, { description: 'With values=true: one for each key' }))
const page = {
  description:
    'Keys in the order of their bytes. A page may be short, or empty, although it has a cursor',
  headers: { 'X-Cursor': text('The cursor; absent on the last page, or if it is very long') },
  content: {
    'application/json': { schema: Type.Object({ keys: Type.Array(Type.String()), cursor, items }) },
    'application/x-ndjson': {
      schema: text('One {"key":…} or one item per line, then {"cursor":…} unless it is null')
    }
  }
}

export const listSchema = {
  ...operation('data', 'List the keys of a bucket in order', { 200: page }, ...quorumErrors),
  querystring: optionalFields({
    ...dataQuery,
    prefix: text('Only keys with this prefix'),
    start: text('Only keys from this one on, in either direction'),
    end: text('Only keys before this one, in either direction'),
    reverse: Type.Boolean({ description: 'true: the greatest key comes first' }),
    values: Type.Boolean({ description: 'true: adds the values, as `items`' }),
    limit: Type.Integer({
      minimum: 1,
      maximum: listLimitMax,
      default: listLimitDefault,
      description: 'Keys per page'
    }),
    cursor: text('From the previous page; empty for the first page')
  })
}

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
    ttl: Type.Optional(nullable(ttl)),
    ifMatch: Type.Optional(etags('If-Match')),
    ifNoneMatch: Type.Optional(etags('If-None-Match')),
    by: Type.Optional(Type.Union([by, amount])),
    siblings: Type.Optional(Type.Array(givenSibling, { maxItems: siblingsCeiling })),
    ops: Type.Optional(Type.Array(Type.Unknown(), { description: 'For a patch: as in PATCH' })),
    state: Type.Optional(
      Type.Boolean({
        description: 'For a get: return a document as its state, which a set accepts'
      })
    ),
    ifPresent: Type.Optional(Type.Enum(['replace', 'keep', 'add'])),
    copies: Type.Optional(Type.Integer({ minimum: 1, maximum: siblingsCeiling }))
  },
  { additionalProperties: false }
)

export type BatchOperation = Static<typeof batchOperation>

const batchResult = Type.Object(
  { status: count('The status that the operation would have as a single request') },
  {
    description:
      'A get or a patch adds the fields of a sibling, or `siblings`; a put adds context, etag and expires; a write in a consistent bucket adds revision; an increment adds the new number as value; a set adds outcome and written; an error adds the fields of a problem'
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
