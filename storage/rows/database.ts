import { mebi, sliceRowsMax } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import { throwIfTransient } from './damage.ts'
import { fenceRowKeys, type RowRange, rowAfter } from './keys.ts'

/** An ordered key-value database. Every read is asynchronous. `storage/leveldb/level.ts` opens the real one. */
export interface Database {
  /** Reads rows on one thread of the pool. A missing row is undefined. Rejects if any of them is unreadable. */
  getMany(keys: Buffer[]): Promise<(Buffer | undefined)[]>
  /** Writes all operations or none. Resolves once they are synced to the disk. */
  batch(operations: DatabaseOperation[]): Promise<void>
  /**
   * Reads up to `limit` rows of [from, to), with `reverse` from the end, and stops early at `sliceBytesMax`. There are no
   * iterators: LevelDB 1.20 may return outdated rows if one stays open across a compaction.
   */
  slice(from: Buffer, to: Buffer, limit: number, reverse?: boolean): Promise<[Buffer, Buffer][]>
  /** A slow `slice` that skips unreadable blocks. A row whose newest copy is lost has no bytes. */
  sliceReadable: Database['slice']
  /** Null if the database has no tables to compact, because it lies in memory. */
  readonly levels: Levels | null
  /** Null if batches are never held back. */
  readonly throttle: Throttle | null
  /** Absent if the rows of large values hold the values themselves. */
  readonly values?: LargeValues
  close(): Promise<void>
}

/** The files in which a database keeps its large values. See `storage/values/`. */
export interface LargeValues {
  /** Begins to write a value, and returns the operation for its row. That must join a batch. */
  readonly put: (key: Buffer, value: Buffer) => DatabaseOperation
  /** Whether a row from a slice names a record that its file lacks. */
  isLost(key: Buffer, row: Buffer): boolean
}

/** Where the record of a large value lies. */
export interface Place {
  readonly file: number
  readonly offset: number
  /** The size of the whole record. */
  readonly length: number
}

/** The tables of a log-structured database, and their compaction. */
export interface Levels {
  /** The free disk space that compactions may need at once, in bytes. */
  readonly workingBytes: number
  /** Returns the state of the levels, from counters in memory. */
  stats(): LevelStats
  /** Returns the bytes that the tables have in a range, from their indexes. */
  sizeOf(range: RowRange): Promise<number>
  /**
   * Frees the space of deleted rows. Returns false if that might need more than `freeBytes`. An empty range only flushes
   * the write buffer and deletes obsolete tables.
   */
  compact(range: RowRange, freeBytes: number): Promise<boolean>
  /**
   * Verifies the checksums of the next tables, and returns their bytes. `passes` is a fraction or multiple of all tables.
   * Rejects if files are damaged.
   */
  checkTables(passes: number): Promise<number>
  /** Runs `storage/merkle/leaf-scan.ts` in a thread of the lowest priority, which gets its rows from this one, through `reads` if that wraps the database. Returns null if the scan or the thread fails, or takes too long. */
  scanLeaves(
    request: LeafScanRequest,
    treeKey: Uint8Array,
    reads?: Pick<Database, 'slice' | 'getMany'>
  ): Promise<LeafScan | null>
}

/** The leaves [first, end) of a partition. */
export interface LeafScanRequest {
  readonly partition: number
  readonly first: number
  readonly end: number
  /** The number of partitions of the ring. */
  readonly partitions: number
}

/** What the database holds in some leaves. The arrays begin with the first leaf of the request. It can pass between threads. */
export interface LeafScan {
  /** The leaves before this one were read. */
  readonly end: number
  /** The encoded `LeafSums` of the intact rows. */
  readonly sums: Uint8Array
  /** The fields of each leaf's `Count`, over all buckets. */
  readonly counts: Readonly<Record<'keys' | 'expiring' | 'bytes', Float64Array>>
  /** The first `positionEnd` bytes of the key of each intact row, in order. */
  readonly positions: Uint8Array
  /** The leaves with a damaged row, or with a large value or an entry of a due index that is damaged or missing. */
  readonly suspects: ReadonlySet<number>
  /** The size of the rows and their large values. */
  readonly bytes: number
}

/** Sizes are in bytes; those of tables are rounded to MiB. The totals count from the opening of the database. */
export interface LevelStats {
  /** The size of the tables of each level. */
  readonly levelBytes: readonly number[]
  readonly levelZeroTables: number
  readonly writeBufferBytes: number
  /** The memory that the write buffers and the block cache occupy. */
  readonly memoryBytes: number
  /** The tables that compactions have read. */
  readonly readBytes: number
  /** The tables that flushes and compactions have written. */
  readonly writtenBytes: number
  readonly compactionSeconds: number
}

/** The backpressure of a database whose compactions are behind. */
export interface Throttle {
  /** The bytes that can be written within a second. It is infinite without backpressure, and 0 during a stall. */
  readonly pendingBytesMax: number
  /** Whether batches are being held back. Background writers then give way. */
  readonly isSlowing: boolean
  /**
   * Whether a background writer may write `bytes` now, which must be positive. While batches are held back, all such
   * writers together get a fifth of the rate.
   */
  admitBackground(bytes: number): boolean
  /** Waits until `admitBackground` agrees, or for a second. */
  yieldToClients(bytes: number): Promise<void>
}

export type DatabaseOperation =
  | {
      readonly type: 'put'
      readonly key: Buffer
      readonly value: Buffer
      /** Set by `LargeValues.put`. The row then gets this place, and not the value. */
      readonly place?: Place | Promise<Place>
    }
  | { readonly type: 'del'; readonly key: Buffer }

/** The bytes at which a slice stops early. Only hints and large values are large enough to reach them. */
export const sliceBytesMax = 4 * mebi

/** Whether a slice stopped at `sliceBytesMax`. */
export function isCutShort(rows: readonly (readonly [Buffer, Buffer])[]): boolean {
  return rows.length > 0 && bytesOfRows(rows) >= sliceBytesMax
}

/** Yields all rows of a range, in slices that are not empty. */
export async function* slicesOf(database: Pick<Database, 'slice'>, range: RowRange) {
  for (let { from } = range; ;) {
    const rows = await database.slice(from, range.to, sliceRowsMax)
    const last = rows.at(-1)
    if (last === undefined) return
    yield rows
    if (rows.length < sliceRowsMax && !isCutShort(rows)) return
    from = rowAfter(last[0])
  }
}

export function bytesOfRows(rows: readonly (readonly [Buffer, Buffer])[]): number {
  return sumOf(rows, ([key, value]) => key.length + value.length)
}

/** The bytes of an operation's key and value. */
export function operationBytes(operation: DatabaseOperation): number {
  return operation.key.length + (operation.type === 'put' ? operation.value.length : 0)
}

/** Like `operationBytes`, without a value that goes to a file. */
export function bytesInTables(operation: DatabaseOperation): number {
  return 'place' in operation ? operation.key.length : operationBytes(operation)
}

/** Whether the database is readable and holds only the fences. */
export async function isEmptyDatabase(database: Database): Promise<boolean> {
  try {
    const rows = await database.slice(Buffer.of(0), Buffer.of(0xff), fenceRowKeys.length + 1)
    return rows.every(([key]) => fenceRowKeys.some((fence) => fence.equals(key)))
  } catch (thrown) {
    throwIfTransient(thrown)
    return false
  }
}
