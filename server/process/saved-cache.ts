import { readFile, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { messageOf } from '../../core/errors.ts'
import type { Log } from '../../core/ports.ts'
import {
  cachedKeysBytesMax,
  encodeCachedKeys,
  warmUpCache
} from '../../storage/rows/cache-warm-up.ts'
import type { Store } from '../../storage/rows/store.ts'

const fileName = 'cached-keys'
/** On a slow disk the warm-up ends after this time. The clients have read their most frequent keys by then. */
const warmUpMsMax = 30_000

/** The parts of a node that its saved cache needs. */
interface CachingNode {
  readonly store: Store
  readonly log: Log
  readonly isStopping: boolean
}

/** Saves the keys of the row cache in the data directory. A failure is only logged, because no data depends on the file. */
export async function saveCache(directory: string, { store, log }: CachingNode): Promise<void> {
  const path = join(directory, fileName)
  try {
    await writeFile(path, encodeCachedKeys(store.cachedKeys()), { mode: 0o600 })
  } catch (thrown) {
    log.warn({ path, reason: messageOf(thrown) }, 'cannot save the keys of the row cache')
  }
}

/** Warms up the row cache from the keys that the last stop has saved, if there are any. A failure is only logged. */
export async function reloadCache(directory: string, node: CachingNode): Promise<void> {
  const path = join(directory, fileName)
  const startMs = performance.now()
  const elapsedMs = () => Math.round(performance.now() - startMs)
  try {
    const list = await takeFile(path)
    if (list === null) return
    const mayContinue = () => !node.isStopping && elapsedMs() < warmUpMsMax
    const keys = await warmUpCache(node.store, list, mayContinue)
    node.log.info({ keys, durationMs: elapsedMs() }, 'warmed up the row cache')
  } catch (thrown) {
    const message = 'cannot warm up the row cache; requests will fill it, and no data is affected'
    node.log.warn({ path, reason: messageOf(thrown) }, message)
  }
}

/** Reads the file and deletes it, so that it does not keep the names of keys that are deleted later. Null if it is missing. */
async function takeFile(path: string): Promise<Buffer | null> {
  const found = await stat(path).catch(() => null)
  if (found === null) return null
  try {
    if (!found.isFile() || found.size > cachedKeysBytesMax) throw new Error('not a list of keys')
    return await readFile(path)
  } finally {
    await rm(path)
  }
}
