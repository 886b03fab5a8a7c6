import type { Database } from '../rows/database.ts'
import { hashOfRowKey, isObjectRowKey, objectsRange, pieceOf } from '../rows/keys.ts'

/**
 * A database that was empty when it was opened, and that is not asked for objects which were never written: a node with a
 * new disk takes in all that its peers hold, and would look for each row first. A database that holds objects is answered
 * with as it is, since only a walk over all of them could tell what they are.
 *
 * `bytes`: of the filter, which holds few questions back once there are more rows than bits. Bits are never cleared.
 */
export async function withKeyFilter(database: Database, bytes: number): Promise<Database> {
  if (bytes < 1) return database
  const { from, to } = objectsRange
  const objects = await database.slice(from, to, 1)
  if (objects.length > 0) return database
  const filter = new KeyFilter(bytes)
  return {
    ...database,
    getSync: (key) =>
      isObjectRowKey(key) && !filter.mayHave(key) ? undefined : database.getSync(key),
    batch(operations, options) {
      for (const { type, key } of operations) {
        if (type === 'put' && isObjectRowKey(key)) filter.add(key)
      }
      return database.batch(operations, options)
    }
  }
}

/** A Bloom filter with two bits for each key: the halves of the token are two hashes. */
class KeyFilter {
  readonly #bits: Uint8Array

  constructor(bytes: number) {
    this.#bits = new Uint8Array(bytes)
  }

  add(rowKey: Buffer): void {
    this.#set(hashOfRowKey(rowKey))
    this.#set(pieceOf(rowKey, 32))
  }

  mayHave(rowKey: Buffer): boolean {
    return this.#has(hashOfRowKey(rowKey)) && this.#has(pieceOf(rowKey, 32))
  }

  #set(hash: number): void {
    const place = hash % (this.#bits.length * 8)
    const at = place >>> 3
    this.#bits[at] = (this.#bits[at] ?? 0) | (1 << (place & 7))
  }

  #has(hash: number): boolean {
    const place = hash % (this.#bits.length * 8)
    return ((this.#bits[place >>> 3] ?? 0) & (1 << (place & 7))) !== 0
  }
}
