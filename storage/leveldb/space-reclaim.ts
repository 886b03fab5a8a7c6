import type { Clock } from '../../core/ports.ts'
import { allHints, isHintRowKey } from '../hints/hint-row.ts'
import type { Database, DatabaseOperation } from '../rows/database.ts'
import { isDeletion, leafRange, pieceOf, type RowRange, valuesOfRange } from '../rows/keys.ts'

/** The ring is divided into `2 ** pieceBits` equal pieces. */
const pieceBits = 10
const pieceCount = 2 ** pieceBits
/** The target duration of one compaction, which cannot be interrupted. */
const callMs = 500

/**
 * Frees the space of deleted rows by compacting the ranges that had deletions. LevelDB compacts only as more data is
 * written, so on a full disk a delete alone would free nothing.
 */
export class SpaceReclaim {
  readonly #database: Pick<Database, 'compact'>
  readonly #clock: Clock
  /** Pieces with deletions since their last compaction. At the start, any piece may have some. */
  readonly #isDue = new Uint8Array(pieceCount).fill(1)
  #areHintsDue = true
  /** The number of adjacent pieces per compaction. Adapts to `callMs`. */
  #width = 1

  constructor(database: Pick<Database, 'compact'>, clock: Clock) {
    this.#database = database
    this.#clock = clock
  }

  /** Call this for every batch. */
  note(operations: readonly DatabaseOperation[]): void {
    for (const { type, key } of operations) {
      if (!isDeletion(type, key)) continue
      if (isHintRowKey(key)) this.#areHintsDue = true
      else this.#isDue[pieceOf(key, pieceBits)] = 1
    }
  }

  /** Compacts some pieces. Returns false if none is due or `freeBytes` might not suffice. */
  async compactSome(freeBytes: number): Promise<boolean> {
    const first = this.#isDue.indexOf(1)
    if (first >= 0) return this.#compactPieces(first, freeBytes)
    if (!this.#areHintsDue) return false
    this.#areHintsDue = false
    const isDone = await this.#compact([allHints], freeBytes)
    if (!isDone) this.#areHintsDue = true
    return isDone
  }

  async #compactPieces(first: number, freeBytes: number): Promise<boolean> {
    let end = first + 1
    while (end < pieceCount && end < first + this.#width && this.#isDue[end] === 1) end++
    // Clear first, because the compaction may miss concurrent deletions.
    this.#isDue.fill(0, first, end)
    const startedMs = this.#clock.monotonic()
    const objects = leafRange({ partition: 0, first, end }, 1, pieceCount)
    const isDone = await this.#compact([objects, valuesOfRange(objects)], freeBytes)
    if (!isDone) this.#isDue.fill(1, first, end)
    else if (this.#clock.monotonic() - startedMs < callMs) this.#width *= 2
    else this.#width = Math.max(1, this.#width >>> 1)
    return isDone
  }

  async #compact(ranges: readonly RowRange[], freeBytes: number): Promise<boolean> {
    for (const range of ranges) {
      if ((await this.#database.compact?.(range, freeBytes)) !== true) return false
    }
    return true
  }
}
