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
import { dataQuery, quorumErrors } from './data.ts'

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
const page = {
  description:
    'Keys in the order of their bytes. A page may be short, or empty, although it has a cursor',
  headers: { 'X-Cursor': text('The cursor; absent on the last page, or if it is very long') },
  content: {
    'application/json': {
      schema: Type.Object({ keys: Type.Array(anyText), cursor, items }, { title: 'KeyPage' })
    },
    'application/x-ndjson': {
      schema: text('One {"key":…} or one item per line, then {"cursor":…} unless it is null')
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
