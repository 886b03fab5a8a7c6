import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { decodeRow, type Row } from '../../../storage/rows/row-codec.ts'
import type { Store } from '../../../storage/rows/store.ts'
import type { SimDisk } from './sim-disk.ts'

/** The disk of each store that a simulated node has opened. */
export const diskOfStore = new WeakMap<Store, SimDisk>()

/** Returns the row that a store would read now, from its memory or else from the disk's image. No virtual time passes. Throws if the row is damaged. */
export function storedRow(store: Store | undefined, key: ObjectKey): Row | null | undefined {
  if (store === undefined) return undefined
  if (store.isLoaded(key)) return store.read(key)
  const bytes = diskOfStore.get(store)?.look(key.id)
  return bytes === undefined ? null : decodeRow(key.row, bytes)
}
