import { lstat, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { DecodeError, messageOf } from '../../core/errors.ts'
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

/**
 * Saves the keys of the row cache in the data directory. An existing file stays, because it is the list of an unfinished
 * warm-up. A failure is only logged, since no data depends on the file.
 */
export async function saveCache(directory: string, { store, log }: CachingNode): Promise<void> {
  const path = join(directory, fileName)
  try {
    await writeFile(path, encodeCachedKeys(store.cachedKeys()), { flag: 'wx', mode: 0o600 })
  } catch (thrown) {
    if ((thrown as NodeJS.ErrnoException).code === 'EEXIST') return
    log.warn({ path, reason: messageOf(thrown) }, 'cannot save the keys of the row cache')
  }
}

/**
 * Warms up the row cache from the keys that the last stop has saved, if there are any. It then deletes the file, unless
 * the node is stopping again. A failure is only logged.
 */
export async function reloadCache(directory: string, node: CachingNode): Promise<void> {
  const path = join(directory, fileName)
  const found = await lstat(path).catch(() => null)
  if (found === null) return
  try {
    try {
      if (!found.isFile() || found.size > cachedKeysBytesMax) throw new DecodeError('not a list')
      if (node.store.hasCache) await warmUp(node, await readFile(path))
    } finally {
      if (!node.isStopping) await rm(path, { force: true })
    }
  } catch (thrown) {
    const reason = thrown instanceof DecodeError ? 'the file is damaged' : messageOf(thrown)
    const message = 'cannot warm up the row cache; requests will fill it, and no data is affected'
    node.log.warn({ path, reason }, message)
  }
}

async function warmUp(node: CachingNode, list: Buffer): Promise<void> {
  const startMs = performance.now()
  const progress = { keys: 0, durationMs: 0 }
  for await (const keys of warmUpCache(node.store, list)) {
    // A step that needs no disk would not let any request in.
    await setImmediate()
    if (node.isStopping) return
    progress.keys += keys
    progress.durationMs = Math.round(performance.now() - startMs)
    if (progress.durationMs >= warmUpMsMax)
      return node.log.info(progress, 'ended a slow warm-up; requests will fill the row cache')
  }
  node.log.info(progress, 'warmed up the row cache')
}
