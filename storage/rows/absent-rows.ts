import { latin1Of } from '../../core/bytes.ts'
import type { DamageList } from './damage.ts'
import { type ObjectKey, type RowRange, rowAfter } from './keys.ts'
import type { RowLoader } from './row-loader.ts'
import type { FoundRow, Slice } from './staged-rows.ts'

/** Passes one slice of the range to `visit` before any other mutation can run. */
type Scan = (range: RowRange, visit: (found: Slice<FoundRow>) => void) => Promise<void>

/**
 * Like `Store.withRows`, for many items. It uses those whose key has no row, and skips the others. If the keys
 * ascend and lie close together, one scan takes the place of all lookups, and costs next to nothing while the range is empty.
 */
export type WithAbsentRows = <T extends { readonly key: ObjectKey }>(
  items: readonly T[],
  use: (item: T, index: number) => void
) => Promise<void>

export function absentRowsOf(scan: Scan, loader: RowLoader, damage: DamageList): WithAbsentRows {
  return async (items, use) => {
    const [first, last] = [items[0]?.key, items.at(-1)?.key]
    if (first === undefined || last === undefined || first.id > last.id) return
    const to = rowAfter(last.row)
    await scan({ from: first.row, to }, ({ rows, next }) => {
      const held = new Set(rows.map(([key]) => latin1Of(key)))
      // Ids sort like row keys.
      const endId = latin1Of(next ?? to)
      for (const [index, item] of items.entries()) {
        const { id } = item.key
        const isAbsent = id >= first.id && id < endId && !held.has(id) && !damage.get(id)
        if (isAbsent) loader.asAbsent(id, () => use(item, index))
      }
    })
  }
}
