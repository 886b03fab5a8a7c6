import type { Clock, Timers } from '../../core/ports.ts'
import { unlessDamaged } from '../rows/damage.ts'
import { dueKinds, dueTimeOf } from '../rows/due-index.ts'
import { dueRowKey, type ObjectKey } from '../rows/keys.ts'
import type { ScannedRow } from '../rows/row-reader.ts'
import type { Store } from '../rows/store.ts'
import type { SystemRowChange } from '../rows/system-rows.ts'
import { lacksValue } from '../versions/version.ts'
import { type Dot, sameDot } from '../versions/version-vector.ts'

const tickMsMax = 2

/** Extends a recount: verifies large values and restores missing entries of the due indexes. */
export class RowScrub {
  readonly #store: Store
  readonly #clock: Clock
  readonly #timers: Timers
  #values: { readonly key: ObjectKey; readonly dot: Dot }[] = []

  constructor(store: Store, { clock, timers }: { readonly clock: Clock; readonly timers: Timers }) {
    this.#store = store
    this.#clock = clock
    this.#timers = timers
  }

  visit(rows: readonly ScannedRow[]): void {
    const missing: SystemRowChange[] = []
    for (const { key, row } of rows) {
      if (row === null) continue
      for (const version of row.versions) {
        if (lacksValue(version)) this.#values.push({ key, dot: version.dot })
      }
      for (const kind of dueKinds) {
        const timeMs = dueTimeOf(kind, row)
        if (timeMs === null) continue
        if (this.#store.readSystemRow(dueRowKey({ kind, timeMs, key })) !== null) continue
        missing.push(this.#store.dueIndex.add({ kind, timeMs, key }))
      }
    }
    if (missing.length > 0) void this.#store.changeSystemRows(missing)
  }

  /** Reads the slice's large values, yielding to the event loop every `tickMsMax`. */
  async afterSlice(): Promise<void> {
    const values = this.#values
    this.#values = []
    let beganMs = this.#clock.monotonic()
    for (const { key, dot } of values) {
      unlessDamaged(() => {
        // The version may have been superseded since the slice.
        const version = this.#store.read(key)?.versions.find((held) => sameDot(held.dot, dot))
        if (version !== undefined) this.#store.withValues(key, [version])
      })
      if (this.#clock.monotonic() < beganMs + tickMsMax) continue
      await new Promise<void>((resolve) => this.#timers.set(resolve, 0))
      beganMs = this.#clock.monotonic()
    }
  }
}
