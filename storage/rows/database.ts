import type { RowRange } from './keys.ts'

/** What the store needs from an ordered key-value database. `storage/leveldb/level.ts` opens the real one. */
export interface Database {
  /** Undefined where there is none. Errors: throws what the database throws on damage. */
  getSync(key: Buffer): Buffer | undefined
  /** All or nothing. With `sync` it is a write barrier: earlier batches reach the disk first, and it resolves once it is on disk. */
  batch(operations: DatabaseOperation[], options: { readonly sync: boolean }): Promise<void>
  /**
   * At most `limit` rows of [from, to) in order, read in one call, and none after those that came to `sliceBytesMax`: see
   * `isCutShort`. LevelDB 1.20 may return outdated rows through an iterator or snapshot that stays open across a
   * compaction, so nothing here can be kept open.
   */
  slice(from: Buffer, to: Buffer, limit: number): Promise<[Buffer, Buffer][]>
  /**
   * As `slice`, over blocks that cannot be read: without the rows that are only there, and with no bytes for those of
   * which an older copy shows instead. Slower by far, for when `slice` has failed. Absent where nothing
   * can be done about that. Errors: what is no damage.
   */
  sliceReadable?(from: Buffer, to: Buffer, limit: number): Promise<[Buffer, Buffer][]>
  /**
   * Merges the tables that have rows of the range, so that what was deleted there takes no more space. Answers false, having
   * done nothing, where that might need more than `freeBytes` before it frees any. Absent where there are no tables.
   */
  compact?(range: RowRange, freeBytes: number): Promise<boolean>
  /** Something on the disk is not what was written: rows that are kept in memory are to be read from there again. */
  forgetCached?(): void
  close(): Promise<void>
}

export type DatabaseOperation =
  | { readonly type: 'put'; readonly key: Buffer; readonly value: Buffer }
  | { readonly type: 'del'; readonly key: Buffer }

/** Keys and values that a slice may come to before it ends. Rows are a few KiB at the most, but hints have their values. */
export const sliceBytesMax = 4 * 1024 * 1024

/** Whether a slice ended because of its bytes, so that there may be more rows although it has fewer than the limit. */
export function isCutShort(rows: readonly (readonly [Buffer, Buffer])[]): boolean {
  return rows.length > 0 && bytesOf(rows) >= sliceBytesMax
}

export function bytesOf(rows: readonly (readonly [Buffer, Buffer])[]): number {
  let sum = 0
  for (const [key, value] of rows) sum += key.length + value.length
  return sum
}
