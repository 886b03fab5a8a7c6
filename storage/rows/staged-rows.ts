import { assert } from '../../core/assert.ts'
import { compareBytes, latin1Of, noBytes } from '../../core/bytes.ts'
import { messageOf } from '../../core/errors.ts'
import { type DamageList, isDamage, throwIfTransient } from './damage.ts'
import { type Database, isCutShort } from './database.ts'
import { type DiskReads, readEach } from './disk-reads.ts'
import { isMalformed, type RowRange, rowAfter } from './keys.ts'
import type { Row } from './row-codec.ts'

/** The rows that a scan reads, and whether it begins with the last one. */
export interface ScanRange extends RowRange {
  readonly reverse?: boolean
}

/** One step of a scan. `next` is the `from` of the following slice, or its `to` in reverse. It is null at the end. */
export interface Slice<T> {
  readonly rows: readonly T[]
  readonly next: Buffer | null
}

/** A row in a slice: its bytes on disk, or its latest change. */
export type FoundRow = readonly [key: Buffer, found: Buffer | StagedRow]

/** An object (`row`) or a system row (`content`). Both are null for a deletion. */
export interface StagedRow {
  readonly rowKey: Buffer
  readonly row: Row | null
  readonly content: Buffer | null
}

interface StagedBatch {
  readonly durable: Promise<void>
  /** By `latin1Of(rowKey)`. */
  readonly rows: Map<string, StagedRow>
}

/** Receives a range in which a scan has skipped unreadable blocks. */
export type OnUnreadable = (range: RowRange, reason: string) => void

export interface StagedRowsOptions {
  readonly database: Database
  readonly reads: DiskReads
  readonly damage: DamageList
  readonly onMalformed: (keys: readonly Buffer[], range: RowRange) => void
}

/** The rows that wait to be written. They shadow the database in reads and scans. */
export class StagedRows {
  readonly #options: StagedRowsOptions
  /** The batch that is being written and the open one, oldest first. */
  readonly #batches: StagedBatch[] = []
  /** For each slice in progress, the latest changes of the rows that it may show outdated. */
  readonly #slices = new Set<Map<string, StagedRow>>()

  constructor(options: StagedRowsOptions) {
    this.#options = options
  }

  /** Returns the latest staged change of a row. */
  get(id: string): StagedRow | undefined {
    // There are at most two batches, and the second is the newer one.
    return this.#batches[1]?.rows.get(id) ?? this.#batches[0]?.rows.get(id)
  }

  /** Resolves when the row's latest change is written. Undefined if none is staged. */
  durable(id: string): Promise<void> | undefined {
    return this.#batches.findLast(({ rows }) => rows.has(id))?.durable
  }

  /** Selects the batch that `add` fills. Every batch must be announced, so that `dropOldestBatch` drops the right one. */
  begin(durable: Promise<void>): void {
    if (this.#batches.at(-1)?.durable !== durable) this.#batches.push({ durable, rows: new Map() })
    assert(this.#batches.length <= 2, 'at most one batch is open and one is being written')
  }

  /** Stages a row in the batch that `begin` has selected. */
  add(id: string, staged: StagedRow): void {
    const open = this.#batches.at(-1)
    assert(open !== undefined, 'a row is staged in an open batch')
    open.rows.set(id, staged)
    for (const changed of this.#slices) changed.set(id, staged)
  }

  /** Drops the rows of the batch that has just been written. The database has them now. */
  dropOldestBatch(): void {
    const oldest = this.#batches.shift()
    assert(oldest !== undefined, 'every written batch was announced')
  }

  /**
   * Passes up to `limit` rows to `visit`, including staged deletions. The slice is current until `visit` returns.
   * Unreadable blocks are reported to `onUnreadable` and skipped. If that is null, the database's error is thrown.
   */
  async slice<T>(
    range: ScanRange,
    limit: number,
    visit: (slice: Slice<FoundRow>) => T,
    onUnreadable: OnUnreadable | null
  ): Promise<T> {
    const changed = new Map<string, StagedRow>()
    const read = () => {
      // Ids sort like row keys, and are faster to compare.
      const [from, to] = [latin1Of(range.from), latin1Of(range.to)]
      for (const { rows } of this.#batches) {
        for (const [id, staged] of rows) if (id >= from && id < to) changed.set(id, staged)
      }
      this.#slices.add(changed)
      return this.#readSlice(range, limit, onUnreadable)
    }
    try {
      const stored = await this.#options.reads.scan(read)
      const checked = new Set<Buffer>()
      // Further rows of the slice may turn out to be damaged during each wait.
      let suspects = this.#suspects(stored, checked)
      while (suspects.length > 0) {
        await this.#readAgain(suspects, checked)
        suspects = this.#suspects(stored, checked)
      }
      const { rows, next } = overlay(stored, changed, range, limit)
      const sound = rows.filter((row) => !isMalformed(row[0]))
      if (sound.length < rows.length) {
        const malformed = rows.filter(([key, found]) => found instanceof Buffer && isMalformed(key))
        if (malformed.length > 0)
          this.#options.onMalformed(
            malformed.map(([key]) => key),
            range
          )
      }
      return visit({ rows: sound, next })
    } finally {
      this.#slices.delete(changed)
    }
  }

  async #readSlice(
    range: ScanRange,
    limit: number,
    onUnreadable: OnUnreadable | null
  ): Promise<StoredEntry[]> {
    const { database } = this.#options
    try {
      return await database.slice(range.from, range.to, limit, range.reverse)
    } catch (thrown) {
      if (!isDamage(thrown) || onUnreadable === null) throw thrown
      const readable = await database.sliceReadable(range.from, range.to, limit, range.reverse)
      onUnreadable(range, messageOf(thrown))
      return readable
    }
  }

  /** Selects the unchecked rows that are known to be damaged. A scan may have skipped the block of such a row, and found an older copy. */
  #suspects(stored: readonly StoredEntry[], checked: ReadonlySet<Buffer>): StoredEntry[] {
    const { damage } = this.#options
    if (damage.isEmpty) return []
    return stored.filter(([key]) => !checked.has(key) && damage.get(latin1Of(key)) === 'row')
  }

  /** Empties the entries whose bytes a lookup does not confirm. They then fail their checksum. */
  async #readAgain(entries: readonly StoredEntry[], checked: Set<Buffer>): Promise<void> {
    const { database, reads } = this.#options
    const keys = entries.map(([key]) => key)
    const results = await reads.scan(() => readEach(database, keys))
    for (const [i, entry] of entries.entries()) {
      const result = results[i]
      throwIfTransient(result)
      if (!(result instanceof Buffer && result.equals(entry[1]))) entry[1] = noBytes
      checked.add(entry[0])
    }
  }
}

type StoredEntry = [key: Buffer, bytes: Buffer]

/** Merges the staged changes into a slice from the database. */
function overlay(
  stored: StoredEntry[],
  changed: ReadonlyMap<string, StagedRow>,
  { from, to, reverse = false }: ScanRange,
  limit: number
): Slice<FoundRow> {
  const continuationAfter = ([key]: FoundRow) => (reverse ? key : rowAfter(key))
  // If the database stopped early, changed rows after its last row belong to the next slice.
  const lastBeforeCut = isCutShort(stored) ? stored.at(-1) : undefined
  const cut = lastBeforeCut === undefined ? null : continuationAfter(lastBeforeCut)
  const covered = reverse ? { from: cut ?? from, to } : { from, to: cut ?? to }
  let rows: FoundRow[] = stored
  if (changed.size > 0) {
    rows = stored.filter(([key]) => !changed.has(latin1Of(key)))
    for (const staged of changed.values()) {
      const { rowKey } = staged
      if (rowKey.compare(covered.from) >= 0 && rowKey.compare(covered.to) < 0)
        rows.push([rowKey, staged])
    }
    rows.sort(([a], [b]) => (reverse ? compareBytes(b, a) : compareBytes(a, b)))
    rows = rows.slice(0, limit)
  }
  const lastOfFullSlice = rows.length >= limit ? rows.at(-1) : undefined
  return { rows, next: lastOfFullSlice === undefined ? cut : continuationAfter(lastOfFullSlice) }
}
