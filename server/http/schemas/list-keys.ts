import { Type } from 'typebox'
import { listLimitMax } from '../../../core/limits.ts'
import {
  anyText,
  count,
  nullable,
  operation,
  optionalFields,
  text,
  yesOrNo
} from '../../../core/schema-parts.ts'
import { dataQuery, minorityField, minorityHeader, quorumErrors } from './data.ts'

export const listLimitDefault = 1000

const cursor = nullable(anyText, { description: 'null on the last page' })
const item = Type.Object(
  {
    key: anyText,
    status: count('200, or 300 for siblings'),
    context: nullable(anyText)
  },
  {
    description:
      'As the result of a get in a batch, with the fields of a sibling or with `siblings`'
  }
)
const items = Type.Optional(Type.Array(item, { description: 'With values=true: one for each key' }))
const keyDetails = Type.Object(
  {
    key: anyText,
    size: nullable(
      count('The bytes of all siblings; null for a document whose stored state exceeds 4 KiB')
    ),
    siblings: count('1, or more after concurrent writes'),
    contentType: text('With siblings, that of the latest one, as are lastModified and meta'),
    lastModified: text('ISO 8601'),
    expires: nullable(text('ISO 8601; null: never')),
    meta: Type.Record(anyText, anyText),
    etag: anyText,
    revision: Type.Optional(text('In a consistent bucket')),
    context: nullable(text('null in a consistent bucket'))
  },
  { title: 'KeyDetails' }
)
const details = Type.Optional(
  Type.Array(keyDetails, { description: 'With details=true: one for each key' })
)
const page = {
  description:
    'Keys in the order of their bytes. A page may be short, or empty, although it has a cursor',
  headers: {
    'X-Cursor': text('The cursor; absent on the last page, or if it is very long'),
    ...minorityHeader
  },
  content: {
    'application/json': {
      schema: Type.Object(
        { keys: Type.Array(anyText), cursor, minority: minorityField, items, details },
        { title: 'KeyPage' }
      )
    },
    'application/x-ndjson': {
      schema: text(
        'One {"key":…} or one item or one of the details per line, then {"cursor":…} unless it is null'
      )
    }
  }
}

export const listKeysSchema = {
  ...operation(
    'data',
    'List the keys of a bucket in order',
    { 200: page },
    ...quorumErrors,
    'cursor_expired'
  ),
  querystring: optionalFields({
    ...dataQuery,
    prefix: text('Only keys with this prefix'),
    start: text('Only keys from this one on, in either direction'),
    end: text('Only keys before this one, in either direction'),
    reverse: yesOrNo('true: the greatest key comes first'),
    values: yesOrNo('true: adds the values, as `items`'),
    details: yesOrNo('true: adds what HEAD tells about each key, as `details`'),
    state: yesOrNo('true: a document comes as its state, which a set accepts'),
    limit: Type.Integer({
      minimum: 1,
      maximum: listLimitMax,
      default: listLimitDefault,
      description: 'Keys per page'
    }),
    cursor: text('From the previous page; empty for the first page')
  })
}
