/**
 * The key index orders a node's objects by bucket and key. An object has an entry exactly while it has a row, even if
 * the row holds only tombstones.
 *
 *   i | bucket length 2 | bucket | key   ->   no content
 */
import { noBytes } from '../../core/bytes.ts'
import { indexPrefix, type ObjectKey, type RowRange, rowAfter } from './keys.ts'
import type { ScanRange, Slice } from './staged-rows.ts'
import type { SystemRow, SystemRowChange } from './system-rows.ts'

/** The names of an object. `bucket` is the stored bucket, which includes the generation. */
export type ObjectNames = Pick<ObjectKey, 'bucket' | 'key'>

/** The keys [start, end) of a bucket, in the order of their bytes or in reverse. */
export interface KeyRange {
  readonly bucket: Uint8Array
  readonly start: Uint8Array
  /** Null if the range ends with the bucket. */
  readonly end: Uint8Array | null
  readonly reverse: boolean
}

export interface IndexSlice {
  readonly keys: readonly Buffer[]
  /** The part of the range that follows these keys; null at its end. */
  readonly rest: KeyRange | null
}

/** The part of `Store` that reads the index. */
interface IndexStore {
  scanReadableSystemRows(range: ScanRange, limit: number): Promise<Slice<SystemRow>>
}

const headBytes = 3

/** All entries. The bare prefix is a fence. */
export const indexRange: RowRange = {
  from: Buffer.of(indexPrefix, 0),
  to: Buffer.of(indexPrefix + 1)
}

export function indexRowKey({ bucket, key }: ObjectNames): Buffer {
  const row = Buffer.allocUnsafe(headBytes + bucket.length + key.length)
  row[0] = indexPrefix
  row.writeUInt16BE(bucket.length, 1)
  row.set(bucket, headBytes)
  row.set(key, headBytes + bucket.length)
  return row
}

export function parseIndexRowKey(row: Buffer): { readonly bucket: Buffer; readonly key: Buffer } {
  const keyOffset = headBytes + row.readUInt16BE(1)
  return { bucket: row.subarray(headBytes, keyOffset), key: row.subarray(keyOffset) }
}

export function indexAddition(names: ObjectNames): SystemRowChange {
  return { type: 'put', key: indexRowKey(names), content: noBytes }
}

export function indexRemoval(names: ObjectNames): SystemRowChange {
  return { type: 'del', key: indexRowKey(names) }
}

/** The keys of a bucket that begin with `prefix`, in ascending order. */
export function keysWithPrefix(bucket: Uint8Array, prefix: Uint8Array = noBytes): KeyRange {
  return { bucket, start: prefix, end: afterPrefix(prefix), reverse: false }
}

/** The part of a range that follows `key` in the direction of the range. */
export function keysAfter(range: KeyRange, key: Uint8Array): KeyRange {
  return range.reverse ? { ...range, end: key } : { ...range, start: rowAfter(key) }
}

/** The least bytes above all that begin with `prefix`; null if there are none. */
export function afterPrefix(prefix: Uint8Array): Buffer | null {
  const last = prefix.findLastIndex((byte) => byte < 0xff)
  if (last < 0) return null
  const after = Buffer.from(prefix.subarray(0, last + 1))
  after[last] = after.readUInt8(last) + 1
  return after
}

/**
 * Reads up to `limit` keys of a range, staged changes included. Until the scrub has passed, damage can leave a key here
 * that has no row. Errors: as `Store.scanReadableSystemRows`.
 */
export function scanIndex(store: IndexStore, range: KeyRange, limit: number): Promise<IndexSlice> {
  return scanEntries(range, indexRowKey, (rows) => store.scanReadableSystemRows(rows, limit))
}

/** Reads one slice of a range from any index whose row keys end with the key of an object. Errors: those of `read`. */
export async function scanEntries(
  range: KeyRange,
  rowKeyOf: (names: ObjectNames) => Buffer,
  read: (rows: ScanRange) => Promise<Slice<SystemRow>>
): Promise<IndexSlice> {
  const { bucket, start, end, reverse } = range
  const head = rowKeyOf({ bucket, key: noBytes })
  const from = rowKeyOf({ bucket, key: start })
  const to = end === null ? afterPrefix(head) : rowKeyOf({ bucket, key: end })
  if (to === null || from.compare(to) >= 0) return { keys: [], rest: null }
  const { rows, next } = await read({ from, to, reverse })
  const keys = rows.map(({ key }) => key.subarray(head.length))
  if (next === null) return { keys, rest: null }
  const bound = next.subarray(head.length)
  return { keys, rest: reverse ? { ...range, end: bound } : { ...range, start: bound } }
}

/** Returns the first stored bucket after `bucket` that has a row. Shorter buckets come first. Null after the last. */
export async function nextIndexedBucket(
  store: IndexStore,
  bucket: Uint8Array | null
): Promise<Buffer | null> {
  let from = bucket === null ? indexRange.from : afterPrefix(indexRowKey({ bucket, key: noBytes }))
  while (from !== null) {
    const { rows, next } = await store.scanReadableSystemRows({ from, to: indexRange.to }, 1)
    if (rows[0] !== undefined) return parseIndexRowKey(rows[0].key).bucket
    from = next
  }
  return null
}
