import { compareBytes } from '../../core/bytes.ts'
import { messageOf } from '../../core/errors.ts'
import { isDamage } from './damage.ts'
import { type Database, isCutShort } from './database.ts'
import { isMalformed, type RowRange, rowAfter } from './keys.ts'
import type { Row } from './row-codec.ts'
/** One step of a scan. The following slice begins at `next`, which is null at the end. */
export interface Slice<T> {
  readonly rows: readonly T[]
  readonly next: Buffer | null
}

/** A row in a slice. The bytes are null if the row has changed, and the caller must read it again. */
export type FoundRow = readonly [key: Buffer, bytes: Buffer | null]

/** An object (`row`) or a system row (`content`). Both are null for a deletion. */
interface StagedRow {
  readonly rowKey: Buffer
  readonly row: Row | null
  readonly content: Buffer | null
}

interface StagedBatch {
  readonly durable: Promise<void>
  /** By `rowKey.toString('latin1')`. */
  readonly rows: Map<string, StagedRow>
}

/** The rows that wait to be written. They shadow the database in reads and scans. */
export class StagedRows {
  readonly #database: Database
  readonly #onMalformed: (keys: readonly Buffer[], range: RowRange) => void
  /** At most two, oldest first. Each has its own map, because one long-lived map keeps V8 from freeing written rows early. */
  readonly #batches: StagedBatch[] = []
  /** For each slice in progress, the rows that it may show outdated. */
  readonly #slices = new Set<Map<string, Buffer>>()

  constructor(database: Database, onMalformed: (keys: readonly Buffer[], range: RowRange) => void) {
    this.#database = database
    this.#onMalformed = onMalformed
  }

  get(id: string): StagedRow | undefined {
    return this.#batches[1]?.rows.get(id) ?? this.#batches[0]?.rows.get(id)
  }

  /** Resolves when the row's latest change is written. Undefined if none is staged. */
  durable(id: string): Promise<void> | undefined {
    return this.#batches.findLast(({ rows }) => rows.has(id))?.durable
  }

  /** Selects the batch that `add` fills. Every batch must be announced, so that `oldestWritten` drops the right one. */
  begin(durable: Promise<void>): void {
    if (this.#batches.at(-1)?.durable !== durable) this.#batches.push({ durable, rows: new Map() })
  }

  add(id: string, staged: StagedRow): void {
    this.#batches.at(-1)?.rows.set(id, staged)
    for (const changed of this.#slices) changed.set(id, staged.rowKey)
  }

  oldestWritten(): void {
    this.#batches.shift()
  }

  /**
   * Passes up to `limit` rows to `visit`, including staged deletions. The slice is current until `visit` returns.
   * With `onUnreadable`, unreadable blocks are reported and skipped; without it, the database's error is thrown.
   */
  async slice<T>(
    range: RowRange,
    limit: number,
    visit: (slice: Slice<FoundRow>) => T,
    onUnreadable?: (range: RowRange, reason: string) => void
  ): Promise<T> {
    const { from, to } = range
    const changed = new Map<string, Buffer>()
    for (const { rows } of this.#batches) {
      for (const [id, { rowKey }] of rows) if (contains(range, rowKey)) changed.set(id, rowKey)
    }
    this.#slices.add(changed)
    try {
      const stored = await this.#database.slice(from, to, limit).catch(async (thrown) => {
        if (!isDamage(thrown) || !onUnreadable || !this.#database.sliceReadable) throw thrown
        const readable = await this.#database.sliceReadable(from, to, limit)
        onUnreadable(range, messageOf(thrown))
        return readable
      })
      const { rows, next } = overlay(stored, changed, range, limit)
      const malformed = rows.filter(([key, bytes]) => bytes !== null && isMalformed(key))
      if (malformed.length > 0)
        this.#onMalformed(
          malformed.map(([key]) => key),
          range
        )
      return visit({ rows: rows.filter(([key]) => !isMalformed(key)), next })
    } finally {
      this.#slices.delete(changed)
    }
  }
}

function overlay(
  stored: [Buffer, Buffer][],
  changed: ReadonlyMap<string, Buffer>,
  { from, to }: RowRange,
  limit: number
): Slice<FoundRow> {
  // If the database stopped early, changed rows after its last row belong to the next slice.
  const cutAt = isCutShort(stored) ? stored.at(-1) : undefined
  const covered = { from, to: cutAt === undefined ? to : rowAfter(cutAt[0]) }
  let rows: FoundRow[] = stored
  if (changed.size > 0) {
    rows = stored.filter(([key]) => !changed.has(key.toString('latin1')))
    for (const key of changed.values()) if (contains(covered, key)) rows.push([key, null])
    rows = rows.sort(([a], [b]) => compareBytes(a, b)).slice(0, limit)
  }
  const last = rows.length >= limit ? rows.at(-1) : cutAt
  return { rows, next: last === undefined ? null : rowAfter(last[0]) }
}

function contains({ from, to }: RowRange, key: Buffer): boolean {
  return compareBytes(key, from) >= 0 && compareBytes(key, to) < 0
}
