import { open, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { isTransient } from '../rows/damage.ts'
import type { Database } from '../rows/database.ts'

const retryMs = 100
const attemptsMax = 100

/**
 * Syncs all earlier batches before a synced batch is written. LevelDB's own `sync` is not enough: it leaves older logs
 * unsynced, and a power cut during the sync may keep the new batch and lose an earlier page of the same log.
 */
export function withSyncBarrier(database: Database, syncEarlier: () => Promise<void>): Database {
  let hasUnsynced = false
  return {
    ...database,
    async batch(operations, options) {
      if (options.sync && hasUnsynced) await retryTransient(syncEarlier)
      hasUnsynced = !options.sync
      await database.batch(operations, options)
    }
  }
}

/** Retries if a log could not be opened for lack of file descriptors. A failed sync is never retried. */
async function retryTransient(sync: () => Promise<void>): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await sync()
    } catch (thrown) {
      if (!isTransient(thrown) || attempt === attemptsMax) throw thrown
      await sleep(retryMs)
    }
  }
}

/** Syncs the write-ahead logs in a LevelDB directory. */
export async function syncLogs(directory: string): Promise<void> {
  for (const name of await readdir(directory)) {
    if (!name.endsWith('.log')) continue
    const log = await open(join(directory, name), 'r+').catch((error: NodeJS.ErrnoException) => {
      // LevelDB deletes a log only after it has synced the table that replaces it.
      if (error.code !== 'ENOENT') throw error
    })
    await log?.datasync().finally(() => log.close())
  }
}
