import type { Database } from '../rows/database.ts'
import { isObjectRowKey } from '../rows/keys.ts'
import { RowCache } from './row-cache.ts'
import type { SpaceCounters } from './space-counters.ts'
import type { WriteThrottle } from './write-throttle.ts'

export interface StackOptions {
  readonly rowCacheBytes: number
  readonly space: Pick<SpaceCounters, 'noteBatch'>
  /** Writes the batches to the disk. */
  readonly throttle: WriteThrottle
  /** Returns null if the disk has room for a batch, and otherwise a promise that resolves when it has. */
  readonly room: () => Promise<void> | null
}

/**
 * Builds the database that the store uses, on top of LevelDB or a simulated disk. A read goes through the row cache. A
 * batch updates the cache, waits while the disk is completely full or compactions are behind, and is then written.
 */
export function stackDatabase(disk: Database, options: StackOptions): Database {
  const { throttle } = options
  const batch: Database['batch'] = (operations, batchOptions) => {
    options.space.noteBatch(operations)
    const room = options.room()
    return room === null
      ? throttle.batch(operations, batchOptions)
      : room.then(() => throttle.batch(operations, batchOptions))
  }
  return withRowCache({ ...disk, batch, throttle }, options.rowCacheBytes)
}

/**
 * Caches object rows, because every write reads the row that it replaces. A batch updates the cache before it
 * completes; `StagedRows` shadows those rows meanwhile. Rows that were never read are cached only while there is room,
 * so that a repair does not evict the working set.
 */
export function withRowCache(database: Database, cacheBytes: number): Database {
  if (cacheBytes === 0) return database
  const cache = new RowCache(cacheBytes)

  return {
    ...database,
    rowCache: cache,
    batch: async (operations, options) => {
      try {
        const written = database.batch(operations, options)
        for (const operation of operations) {
          if (!isObjectRowKey(operation.key)) continue
          if (operation.type === 'put') cache.setIfRoom(operation.key, operation.value)
          else cache.delete(operation.key)
        }
        await written
      } catch (thrown) {
        cache.clear()
        throw thrown
      }
    }
  }
}
