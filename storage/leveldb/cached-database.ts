import type { Database, DatabaseOperation } from '../rows/database.ts'
import { isObjectRowKey } from '../rows/keys.ts'
import { RowCache } from './row-cache.ts'

/**
 * A database whose rows of objects are answered from memory where they were read lately: most writes would go
 * to the disk, or to the tables that are mapped into memory, for the row that they replace. The rows in memory are exactly
 * those of the database, but for those that are being written: what a batch writes takes their place meanwhile, when this thread
 * has nothing to do but wait, and after one that failed, of which nobody knows how much was written, nothing is left.
 * Nobody must ask for a row that is being written; see `StagedRows`. A row that nobody has asked for is kept only while there is
 * room: those that a repair or an import brings by the million would push out the ones that are in use.
 */
export function withRowCache(database: Database, cacheBytes: number): Database {
  if (cacheBytes === 0) return database
  const cache = new RowCache(cacheBytes)
  const note = (operation: DatabaseOperation): void => {
    if (!isObjectRowKey(operation.key)) return
    if (operation.type === 'put') cache.setIfRoom(operation.key, operation.value)
    else cache.delete(operation.key)
  }
  return {
    ...database,
    getSync: (key) => {
      if (!isObjectRowKey(key)) return database.getSync(key)
      const cached = cache.get(key)
      if (cached !== undefined) return cached
      const bytes = database.getSync(key)
      if (bytes !== undefined) cache.set(key, bytes)
      return bytes
    },
    batch: async (operations, options) => {
      try {
        const written = database.batch(operations, options)
        for (const operation of operations) note(operation)
        await written
      } catch (thrown) {
        cache.clear()
        throw thrown
      }
    },
    forgetCached: () => cache.clear()
  }
}
