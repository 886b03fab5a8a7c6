/** The NDJSON form of export and import: one line for each key. docs/reference/export-format.md describes it. */

import { isUtf8 } from 'node:buffer'
import type { ListedItem, NewSibling } from '../../client/index.ts'
import { asBuffer } from '../../core/bytes.ts'
import { collectionTypeOf } from '../../core/collection-json.ts'
import { messageOf } from '../../core/errors.ts'
import { hasTooManyValues } from '../../core/json.ts'
import { collectionMembersMax, metaEntriesMax, siblingsCeiling } from '../../core/limits.ts'
import { utf8Text } from '../../core/typed-text.ts'
import { Collection } from '../../server/redis/commands/collection.ts'
import { type BucketType, bucketTypes } from '../../storage/rows/stored-bucket.ts'

export interface LineSibling extends NewSibling {
  readonly value: Uint8Array
  readonly meta: ReadonlyMap<string, string>
}

export interface ParsedLine {
  readonly bucket: string | undefined
  /** The type of the exported bucket. An export omits the default. */
  readonly type: BucketType | undefined
  /** Null for a line that only ends an export. */
  readonly entry: { readonly key: string; readonly siblings: readonly LineSibling[] } | null
  /** False in the last line of an export, and true in its other lines. */
  readonly more: boolean | undefined
}

/** Says what is wrong with one line. */
export class BadLine extends Error {}

type Fields = Readonly<Record<string, unknown>>

export function formatLine(
  { bucket, type }: { readonly bucket: string; readonly type: BucketType },
  entry: ListedItem | null,
  more: boolean
): string {
  const siblings = entry?.siblings.map(({ value, contentType, meta, expires, lastModified }) => ({
    ...(collectionTypeOf(contentType) && isUtf8(value)
      ? { text: asBuffer(value).toString() }
      : { value: asBuffer(value).toString('base64') }),
    contentType,
    meta: Object.fromEntries(meta),
    expires,
    lastModified
  }))
  return `${JSON.stringify({ bucket, type: type === 'siblings' ? undefined : type, key: entry?.key, siblings, more })}\n`
}

/** Returns null for a blank line. Also takes the fields of `anneal get --json`. Errors: BadLine. */
export function parseLine(bytes: Uint8Array): ParsedLine | null {
  const parsed = parseJson(bytes)
  if (parsed === undefined) return null
  const { bucket, type, key, siblings, more, found, context: _, ...single } = fieldsOf(parsed, 'it')
  if (more !== undefined && typeof more !== 'boolean')
    throw new BadLine('more must be true or false')
  const place = {
    bucket: optionalText('bucket', bucket),
    type: bucketTypes.find((one) => one === type),
    more
  }
  if (place.type !== type) throw new BadLine(`type must be one of ${bucketTypes.join(', ')}`)
  const [stray] = Object.keys(single)
  if (more === false && key === undefined && siblings === undefined && stray === undefined) {
    return { ...place, entry: null }
  }
  if (typeof key !== 'string') throw new BadLine('it needs a key, which is a string')
  if (siblings === undefined) {
    return { ...place, entry: { key, siblings: [siblingOf(single, found === true)] } }
  }
  if (stray !== undefined) throw new BadLine(`a line with siblings has no field ${quoted(stray)}`)
  if (!Array.isArray(siblings) || siblings.length === 0 || siblings.length > siblingsCeiling) {
    throw new BadLine(`siblings must be a list of 1 to ${siblingsCeiling} entries`)
  }
  const values = siblings
    .map((one) => fieldsOf(one, 'a sibling'))
    .map((fields) => siblingOf(fields, found === true || fields['lastModified'] !== undefined))
  return { ...place, entry: { key, siblings: values } }
}

/** The most JSON values in a line. This is twice what a key with the most siblings and metadata needs. */
const valuesMax = 2 * siblingsCeiling * (metaEntriesMax + 8)

function parseJson(bytes: Uint8Array): unknown {
  if (hasTooManyValues(bytes, valuesMax))
    throw new BadLine(`it has more than ${valuesMax} JSON values`)
  const text = utf8Text(bytes)
  if (text === null) throw new BadLine('it is not UTF-8: save the file in that encoding')
  try {
    return text.trim() === '' ? undefined : JSON.parse(text)
  } catch (thrown) {
    throw new BadLine(`it is not JSON: ${messageOf(thrown)}`)
  }
}

/**
 * Checks the types. The node checks the limits, the times and the characters. Many words happen to be base64, so `value` means
 * that only in the output of an export or of `anneal get --json`.
 */
function siblingOf(fields: Fields, isOwnOutput: boolean): LineSibling {
  const {
    value,
    base64 = value,
    text,
    contentType,
    meta = {},
    expires,
    lastModified,
    etag: _,
    revision: __,
    ...others
  } = fields
  const [unknown] = Object.keys(others)
  if (unknown !== undefined) {
    throw new BadLine(
      `${quoted(unknown)} is not a field of a value, which has text or base64, contentType, meta and expires`
    )
  }
  if (value !== undefined && !isOwnOutput)
    throw new BadLine(
      'value does not say how it is encoded: name the field text for plain text, or base64 for bytes'
    )
  if (value !== undefined && value !== base64) throw new BadLine('it has both value and base64')
  const entries = Object.entries(fieldsOf(meta, 'meta'))
  const sibling = {
    value: bytesOf(optionalText('base64', base64), optionalText('text', text)),
    contentType:
      optionalText('contentType', contentType) ??
      (text === undefined ? undefined : 'text/plain; charset=utf-8'),
    meta: new Map(
      entries.map(([name, entry]) => [name, optionalText(`meta ${quoted(name)}`, entry) ?? ''])
    ),
    expires: expires === null ? null : optionalText('expires', expires),
    lastModified: optionalText('lastModified', lastModified)
  }
  checkCollection(sibling)
  return sibling
}

/** Refuses a value that has the content type of a collection, and that Redis clients would see as a string. */
function checkCollection({ contentType = '', value }: LineSibling): void {
  const type = collectionTypeOf(contentType)
  if (type === undefined || Collection.decode(contentType, value) !== null) return
  throw new BadLine(
    `the value is not a valid ${type} of 1 to ${collectionMembersMax} members, so Redis clients would see a string: correct it, or change its contentType`
  )
}

function bytesOf(base64: string | undefined, text: string | undefined): Uint8Array {
  if (base64 === undefined && text?.isWellFormed()) return Buffer.from(text)
  if (base64 === undefined || text !== undefined) {
    throw new BadLine('it needs either a text, in well-formed Unicode, or base64')
  }
  const bytes = Buffer.from(base64, 'base64')
  const padded = base64.padEnd(Math.ceil(base64.length / 4) * 4, '=')
  if (bytes.toString('base64') === padded) return bytes
  throw new BadLine('the value is not base64; give plain text in the field text')
}

function fieldsOf(value: unknown, what: string): Fields {
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return { ...value }
  throw new BadLine(`${what} must be a JSON object`)
}

function optionalText(field: string, value: unknown): string | undefined {
  if (value === undefined || typeof value === 'string') return value
  throw new BadLine(`${field} must be a string`)
}

function quoted(name: string): string {
  return JSON.stringify(name.slice(0, 64))
}
