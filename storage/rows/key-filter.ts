import type { Database } from './database.ts'
import { hashOfRowKey, isObjectRowKey, pieceOf } from './keys.ts'

/**
 * Skips the lookup of objects that were never written to a new database. Every write reads the row that it replaces,
 * and LevelDB's own Bloom filters do not cover its memtables. This affects only speed (decision 0041).
 *
 * It is a Bloom filter of `bytes` bytes with two bits for each key. The two halves of the token serve as hashes.
 */
export function withKeyFilter(empty: Database, bytes: number): Database {
  if (bytes === 0) return empty
  const bits = new Uint8Array(bytes)
  const has = (hash: number) => ((bits[(hash >>> 3) % bytes] ?? 0) & (1 << (hash & 7))) !== 0
  const set = (hash: number) => {
    const at = (hash >>> 3) % bytes
    bits[at] = (bits[at] ?? 0) | (1 << (hash & 7))
  }
  return {
    ...empty,
    getSync(key) {
      const mayExist = !isObjectRowKey(key) || (has(hashOfRowKey(key)) && has(pieceOf(key, 32)))
      return mayExist ? empty.getSync(key) : undefined
    },
    batch(operations, options) {
      for (const { type, key } of operations) {
        if (type !== 'put' || !isObjectRowKey(key)) continue
        set(hashOfRowKey(key))
        set(pieceOf(key, 32))
      }
      return empty.batch(operations, options)
    },
    // A damaged database may hold keys that were never written.
    forgetCached() {
      bits.fill(0xff)
      empty.forgetCached?.()
    }
  }
}
