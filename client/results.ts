/** Reads the results of data calls from their answers. */

import type { Answer } from './answer.ts'
import type {
  BatchResult,
  GetResult,
  HeadResult,
  KeyDetails,
  ListedItem,
  ListResult,
  Marked,
  MissingResult,
  RangeResult,
  Sibling,
  WriteResult
} from './types.ts'
import {
  revisionField,
  type SiblingJson,
  siblingOf,
  valueInfo,
  valueInfoOfJson,
  withDecoders
} from './values.ts'

type ItemJson = SiblingJson & {
  readonly key: string
  readonly context: string | null
  readonly siblings?: readonly SiblingJson[]
}

export interface PageJson extends Marked {
  readonly keys: readonly string[]
  readonly cursor?: string | null
  readonly items?: readonly ItemJson[]
  readonly details?: readonly DetailsJson[]
}

type DetailsJson = Omit<SiblingJson, 'value'> &
  Pick<KeyDetails, 'key' | 'size' | 'siblings'> & { readonly context: string | null }

/** Returns the mark as the fields of a result. A result without the mark has no such field. */
export function markOf(isMinority: boolean | undefined): Marked {
  return isMinority ? { minority: true } : {}
}

/** Each key has the mark of its page, because an iteration shows no pages. */
export function listResultOf({
  keys,
  cursor = null,
  items,
  details,
  minority
}: PageJson): ListResult {
  const mark = markOf(minority)
  return {
    keys,
    cursor,
    ...mark,
    ...(items && { items: items.map((item) => ({ ...itemOf(item), ...mark })) }),
    ...(details && { details: details.map((one) => ({ ...detailsOf(one), ...mark })) })
  }
}

function detailsOf(json: DetailsJson): KeyDetails {
  const { key, size, siblings, context } = json
  return { key, size, siblings, context: context ?? '', ...valueInfoOfJson(json) }
}

function itemOf(item: ItemJson): ListedItem {
  const [first = item, ...others] = item.siblings ?? []
  return {
    key: item.key,
    context: item.context ?? '',
    siblings: [siblingOf(first), ...others.map(siblingOf)]
  }
}

export function getResultOf(answer: Answer): GetResult {
  if (answer.status === 404) return missingResultOf(answer)
  const context = contextOf(answer)
  const mark = markOf(answer.isMinority)
  if (answer.status !== 300)
    return withDecoders({
      kind: 'value',
      context,
      ...mark,
      ...valueInfo(answer.headers),
      value: answer.body
    })
  const { siblings } = answer.json<{ readonly siblings: readonly SiblingJson[] }>('siblings')
  return { kind: 'siblings', context, siblings: siblings.map(siblingOf), ...mark }
}

export function headResultOf(answer: Answer): HeadResult {
  if (answer.status === 404) return missingResultOf(answer)
  const context = contextOf(answer)
  const mark = markOf(answer.isMinority)
  if (answer.status === 300) return { kind: 'siblings', context, ...mark }
  const size = Number(answer.headers.get('content-length'))
  return { kind: 'value', context, size, ...valueInfo(answer.headers), ...mark }
}

export function rangeResultOf(answer: Answer): RangeResult {
  const result = getResultOf(answer)
  if (result.kind !== 'value') return result
  // A response with the whole value has no Content-Range.
  const [, start = 0, size = result.value.length] =
    /^bytes (\d+)-\d+\/(\d+)$/.exec(answer.headers.get('content-range') ?? '') ?? []
  return withDecoders({ ...result, start: Number(start), size: Number(size) })
}

function missingResultOf(answer: Answer): MissingResult {
  const context = answer.headers.get('causal-context') ?? null
  // A key without a row has no revision, but only the 404 of a consistent bucket has the field `applied`.
  const isConsistent = answer.body.length > 0 && 'applied' in answer.json<object>()
  const revision = answer.headers.get('x-revision') ?? (isConsistent ? '0' : undefined)
  return {
    kind: 'missing',
    deleted: answer.headers.get('x-deleted') === 'true',
    context,
    ...revisionField(revision),
    ...markOf(answer.isMinority)
  }
}

/** The result of one operation of a batch. */
export interface BatchResultJson extends Partial<SiblingJson>, Marked {
  readonly status: number
  readonly code?: string
  readonly context?: string | null
  readonly deleted?: boolean
  readonly stored?: boolean
  readonly applied?: unknown
  /** The siblings of the key. In the error `too_many_siblings`, the field holds their number instead. */
  readonly siblings?: readonly SiblingJson[] | number
}

export function batchResultOf({
  value,
  meta,
  siblings,
  revision,
  ...plain
}: BatchResultJson): BatchResult {
  const result = { ...plain, ...revisionField(revision) }
  if (value !== undefined) {
    const fields: BatchResult & Pick<Sibling, 'value'> = {
      ...result,
      ...siblingOf({ ...plain, value, meta })
    }
    return withDecoders(fields)
  }
  if (typeof siblings === 'object') return { ...result, siblings: siblings.map(siblingOf) }
  return result
}

export function writeResultOf(answer: Answer): WriteResult {
  const { etag, expires } = valueInfo(answer.headers)
  return {
    context: contextOf(answer),
    etag,
    expires,
    ...revisionField(answer.headers.get('x-revision')),
    ...markOf(answer.isMinority)
  }
}

/** Returns the causal context of a response. For an existing key, a node always sends a context or a revision. */
function contextOf(answer: Answer): string {
  const context = answer.headers.get('causal-context')
  if (context !== undefined) return context
  if (answer.headers.has('x-revision')) return ''
  throw answer.unexpected()
}
