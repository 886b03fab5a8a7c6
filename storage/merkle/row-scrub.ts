import { unlessDamaged } from '../rows/damage.ts'
import { dueTimeOf } from '../rows/due-index.ts'
import { type DueEntry, dueKinds, dueRowKey, type ObjectKey } from '../rows/keys.ts'
import type { Row } from '../rows/row-codec.ts'
import type { ScannedRow } from '../rows/row-reader.ts'
import type { Store } from '../rows/store.ts'
import { lacksValue } from '../versions/version.ts'
import { type Dot, sameDot } from '../versions/version-vector.ts'

/** Extends a recount: verifies large values and restores missing entries of the due indexes. */
export class RowScrub {
  /** The size of the visited rows and their large values. */
  bytes = 0
  readonly #store: Store
  readonly #entries: DueEntry[] = []
  readonly #values: { readonly key: ObjectKey; readonly dot: Dot }[] = []

  constructor(store: Store) {
    this.#store = store
  }

  visit(rows: readonly ScannedRow[]): void {
    for (const { key, row } of rows) {
      if (row === null) continue
      this.bytes += key.row.length + row.objectBytes.length
      for (const version of row.versions.filter(lacksValue)) {
        this.bytes += version.size
        this.#values.push({ key, dot: version.dot })
      }
      for (const kind of dueKinds) {
        const timeMs = dueTimeOf(kind, row)
        if (timeMs !== null) this.#entries.push({ kind, timeMs, key })
      }
    }
  }

  async #restoreEntry(entry: DueEntry): Promise<void> {
    const store = this.#store
    const { kind, timeMs, key } = entry
    const systemRows = () => [{ key: dueRowKey(entry) }]
    const isMissing = () => store.readSystemRow(dueRowKey(entry)) === null
    // Most entries exist, and their rows need not be read again.
    if (!(await store.withRows(key, { row: false, systemRows }, isMissing))) return
    await store.withRows(key, { row: true, systemRows }, () => {
      const row = unlessDamaged(() => store.read(key))
      if (dueTimeOf(kind, row) !== timeMs || !isMissing()) return
      void store.changeSystemRows([store.dueIndex.add(entry)])
    })
  }

  /** Checks the slice's index entries and reads its large values. */
  async afterSlice(): Promise<void> {
    const store = this.#store
    await Promise.all(this.#entries.splice(0).map((entry) => this.#restoreEntry(entry)))
    for (const { key, dot } of this.#values.splice(0)) {
      // The version may have been superseded since the slice.
      const select = (row: Row | null) => row?.versions.filter((one) => sameDot(one.dot, dot)) ?? []
      await store.withRows(key, { row: true, values: select, skipsCache: true }, () =>
        unlessDamaged(() => store.withValues(key, select(store.read(key))))
      )
    }
  }
}
