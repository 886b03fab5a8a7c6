import { latin1Of } from '../../core/bytes.ts'
import type { Log } from '../../core/ports.ts'
import { decodeIdentity, type Identity } from '../versions/dot-generator.ts'
import { isDamage, throwIfTransient } from './damage.ts'
import { type Database, type DatabaseOperation, slicesOf } from './database.ts'
import { metaRange, metaRowKey } from './keys.ts'
import { decodeSealed } from './row-codec.ts'

export const identityKey = metaRowKey('identity')

/** Keeps the records of this node in memory. They are few and small, and their readers cannot wait for the disk. */
export class MetaRows {
  readonly #log: Log
  /** The rows in their disk format, by their keys in Latin-1. Staged changes are included. */
  readonly #rows = new Map<string, Buffer>()

  private constructor(log: Log) {
    this.#log = log
  }

  /** Errors: `overloaded` for a transient read error. */
  static async load(database: Database, log: Log): Promise<MetaRows> {
    const meta = new MetaRows(log)
    const slice: Database['slice'] = (...range) =>
      database.slice(...range).catch((error: unknown) => {
        throwIfTransient(error)
        if (!isDamage(error)) throw error
        log.error({ error }, 'some records of this node may be unreadable, and count as missing')
        return database.sliceReadable(...range)
      })
    for await (const rows of slicesOf({ slice }, metaRange)) {
      for (const [key, bytes] of rows) meta.#rows.set(latin1Of(key), bytes)
    }
    return meta
  }

  /** Returns the content of a row, or null if it is missing or damaged. */
  read(key: Buffer): Buffer | null {
    const bytes = this.#rows.get(latin1Of(key)) ?? null
    try {
      return bytes && decodeSealed(key, bytes)
    } catch (error) {
      const row = key.subarray(1).toString()
      this.#log.error({ row, error }, 'a row of the node itself is damaged')
      return null
    }
  }

  /** Returns null if the identity is missing or damaged. */
  readIdentity(): Identity | null {
    const content = this.read(identityKey)
    try {
      return content && decodeIdentity(content)
    } catch (error) {
      this.#log.error({ error }, 'the identity of this node is damaged')
      return null
    }
  }

  noteWrites(operations: readonly DatabaseOperation[]): void {
    for (const operation of operations) {
      if (operation.key[0] !== metaRange.from[0]) continue
      const id = latin1Of(operation.key)
      if (operation.type === 'put') this.#rows.set(id, operation.value)
      else this.#rows.delete(id)
    }
  }
}
