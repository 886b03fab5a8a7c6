import type { ObjectKey } from '../storage/rows/keys.ts'
import type { Store } from '../storage/rows/store.ts'

const keysMax = 16

/**
 * Reads the next few damaged keys from all replicas, so that read repair replaces their rows.
 * Anti-entropy heals a row only if another replica holds the key. After a collected delete none
 * does, and the row would stay unreadable for ever.
 */
export async function healDamage(
  store: Store,
  readFromAll: (key: ObjectKey) => Promise<unknown>
): Promise<void> {
  // The reads fail while this replica is damaged, but they still repair it.
  await Promise.allSettled(store.damagedKeys(keysMax).map(readFromAll))
}
