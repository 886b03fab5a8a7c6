import { hasLargeValue, isLargeValue } from '../versions/object-codec.ts'
import type { DatabaseOperation } from './database.ts'
import type { Row } from './row-codec.ts'

// With `durability: os` a power cut may keep any subset of the unsynced batches. A batch that depends on earlier ones is
// therefore a write barrier: they are synced first, then the batch itself. See docs/internals/storage.md#write-barriers.

/** Whether the operation records a fact about other rows, or one that later rows rely on. `keys.ts` lists the prefixes. */
export function needsBarrier({ key }: DatabaseOperation): boolean {
  switch (String.fromCharCode(key[0] ?? 0)) {
    case 'a': // A promise must survive a power cut, and a low bound says that rows are on disk.
    case 'b': // Later rows belong to a bucket's new generation, and a revoked access token must stay revoked.
    case 'c': // A tree checkpoint counts rows, and its batch deletes their dirty marks.
    case 'm': // The ledger says that rows were repaired; the identity says whose rows they are.
    case 'q': // A version leaves quarantine after it was restored to its row.
      return true
    case 'k': // Proofs say that rows are on disk, and tombstones are collected by watermarks.
      return String.fromCharCode(key[1] ?? 0) === 'l'
    default:
      return false
  }
}

/** Whether the new row refers to a large value that an earlier batch wrote. */
export function keepsLargeValue(before: Row | null, after: Row | null): boolean {
  if (before === null || after === null) return false
  return before.versions.some((old) => isLargeValue(old) && hasLargeValue(after.versions, old.dot))
}
