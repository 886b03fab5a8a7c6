import { compareBytes, latin1Of } from '../../core/bytes.ts'
import type { RowRange } from '../rows/keys.ts'
import type { Slice } from '../rows/staged-rows.ts'
import type { SystemRow } from '../rows/system-rows.ts'
import { HintIndex, type IndexedHint } from './hint-index.ts'
import { groupOf, HintPlaces } from './hint-places.ts'
import { allHints } from './hint-row.ts'

interface HintReader {
  /** Reads the first slice of a range. */
  scan(range: RowRange): Promise<Slice<SystemRow>>
  /** Returns null for a damaged row. It may call `noteDamage`. */
  decode(row: SystemRow): IndexedHint | null
}

/** Keeps the index of the hints equal to their rows. It builds the index by a background scan, while hints keep changing. */
export class HintIndexer {
  readonly index = new HintIndex()
  readonly places = new HintPlaces()
  readonly #reader: HintReader
  /** The rows before the cursor are indexed. It is null once all rows are. */
  #cursor: Buffer | null = null
  /** The rows from the cursor on that changed while the scan was reading, with their new hints. */
  readonly #touched = new Map<string, readonly [row: Buffer, hint: IndexedHint | null]>()
  /** The number of the latest scan. An earlier scan stops when it sees a higher number. */
  #latestScan = 0
  #ready = Promise.resolve()
  #hasFailed = false

  constructor(reader: HintReader) {
    this.#reader = reader
  }

  /** Resolves once the index is complete, and rejects if the scan fails. */
  get ready(): Promise<void> {
    return this.#ready
  }

  get isReady(): boolean {
    return this.#cursor === null
  }

  /** Records that a hint is added, replaced or deleted. */
  noteChange(row: Buffer, before: IndexedHint | null, after: IndexedHint | null): void {
    if (after !== null) this.places.add(after.target, after.partition)
    if (!this.#isIndexed(row)) {
      this.#touched.set(latin1Of(row), [row, after])
      return
    }
    if (before !== null) this.index.remove(before)
    if (after !== null) this.index.add(after)
    else if (before !== null && this.isReady) {
      this.#forgetEmptyPlaces(before.target, [groupOf(before.partition)])
    }
  }

  /** Records that a damaged hint is deleted. Its share of the totals is unknown, so an index that counts it is rebuilt. */
  noteDamage(row: Buffer): void {
    if (this.#isIndexed(row)) this.rebuild()
    else this.noteChange(row, null, null)
  }

  /** Empties the index, and starts a scan of all hints. */
  rebuild(): void {
    this.index.clear()
    this.#touched.clear()
    this.#cursor = allHints.from
    this.#hasFailed = false
    const scan = ++this.#latestScan
    this.#ready = this.#scan(scan)
    this.#ready.catch(() => {
      if (scan === this.#latestScan) this.#hasFailed = true
    })
  }

  /** Starts another scan if the latest one has failed. */
  retryIfFailed(): void {
    if (this.#hasFailed) this.rebuild()
  }

  #isIndexed(row: Buffer): boolean {
    return this.#cursor === null || compareBytes(row, this.#cursor) < 0
  }

  async #scan(scan: number): Promise<void> {
    for (let from: Buffer | null = allHints.from; from !== null; from = this.#cursor) {
      this.#touched.clear()
      const { rows, next } = await this.#reader.scan({ from, to: allHints.to })
      if (scan !== this.#latestScan) return this.#ready
      this.#addSlice(rows, next ?? allHints.to)
      // Damage behind the cursor starts another scan.
      if (scan !== this.#latestScan) return this.#ready
      this.#cursor = next
    }
    const { places } = this
    for (const target of places.targets) this.#forgetEmptyPlaces(target, places.groupsOf(target))
  }

  /** Indexes the rows before `end`. It is synchronous, so that the slice and the touched rows describe one moment. */
  #addSlice(rows: readonly SystemRow[], end: Buffer): void {
    for (const row of rows) {
      if (this.#touched.has(latin1Of(row.key))) continue
      const hint = this.#reader.decode(row)
      if (hint !== null) this.index.add(hint)
    }
    for (const [row, hint] of this.#touched.values()) {
      if (hint !== null && compareBytes(row, end) < 0) this.index.add(hint)
    }
  }

  #forgetEmptyPlaces(target: string, groups: readonly number[]): void {
    for (const group of groups) {
      if (!this.index.hasIn(target, group)) this.places.remove(target, group)
    }
  }
}
