import type { ObjectKey } from '../storage/rows/keys.ts'
import type { Store } from '../storage/rows/store.ts'
import type { Generations } from '../storage/rows/stored-bucket.ts'
import type { DroppedRows } from './tombstones/dropped-rows.ts'

interface DamageHealingParts {
  readonly store: Pick<Store, 'damagedKeys'>
  readonly generations: Generations
  readonly droppedRows: Pick<DroppedRows, 'deleteRow'>
  readonly readFromAll: (key: ObjectKey) => Promise<unknown>
}

const keysMax = 16

/**
 * Reads the next few damaged keys from all replicas, so that read repair replaces their rows.
 * Anti-entropy heals a row only if another replica holds the key. After a collected delete none
 * does, and the row would stay unreadable for ever. A damaged row of any other generation than the
 * current one is deleted instead. No replica would read it, and a flipped bit may have made the generation up.
 */
export async function healDamage(parts: DamageHealingParts): Promise<void> {
  const { store, generations, droppedRows, readFromAll } = parts
  const heal = (key: ObjectKey) =>
    generations.isDropped(key.bucket) || generations.isUnknown(key.bucket)
      ? droppedRows.deleteRow(key)
      : readFromAll(key)
  // The reads fail while this replica is damaged, but they still repair it.
  await Promise.allSettled(store.damagedKeys(keysMax).map(heal))
}
