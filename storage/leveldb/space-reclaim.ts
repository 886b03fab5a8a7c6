import type { Clock } from '../../core/ports.ts'
import { allHints, isHintRowKey } from '../hints/hint-row.ts'
import type { Database, DatabaseOperation } from '../rows/database.ts'
import { isDeletion, leafRange, pieceOf, type RowRange, valuesOfRange } from '../rows/keys.ts'

/** The ring in so many equal pieces. */
const pieceBits = 10
const pieceCount = 2 ** pieceBits
/** One call of the database, which cannot be broken off, is to take about as long. */
const callMs = 500

/**
 * Gives the space of deleted rows back. LevelDB only notes that a row is deleted, and drops it when it merges the tables in
 * which the row and the note are, which it does as more is written. On a full disk hardly anything is written, so that
 * deleting keys would free nothing. This merges the places where something was deleted, and no others: whatever is merged is
 * written anew.
 */
export class SpaceReclaim {
  readonly #database: Pick<Database, 'compact'>
  readonly #clock: Clock
  /** Whether rows were deleted in a piece since it was merged. What happened before the start is not known. */
  readonly #isDue = new Uint8Array(pieceCount).fill(1)
  #areHintsDue = true
  /** So many neighbouring pieces are merged at once: a small store is done in a few calls, a large one in many. */
  #width = 1

  constructor(database: Pick<Database, 'compact'>, clock: Clock) {
    this.#database = database
    this.#clock = clock
  }

  /** To be told of every batch that is written. */
  note(operations: readonly DatabaseOperation[]): void {
    for (const { type, key } of operations) {
      if (!isDeletion(type, key)) continue
      if (isHintRowKey(key)) this.#areHintsDue = true
      else this.#isDue[pieceOf(key, pieceBits)] = 1
    }
  }

  /**
   * Merges some of what is due, using up to `freeBytes` for a while. Answers false where nothing is due, or where that could
   * take more.
   */
  async mergeSome(freeBytes: number): Promise<boolean> {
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
    // Before they are merged: what is deleted meanwhile may not be merged along.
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
