import { copyFile, link, mkdir, open, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { Level } from 'level'
import { assert } from '../../../core/assert.ts'
import { isDamage } from '../../rows/damage.ts'
import { isObjectRowKey } from '../../rows/keys.ts'
import { removeAll } from '../database-directory.ts'
import { survivesSalvage } from '../derived-rows.ts'
import { syncDatabaseNames, valueFileNumbers, valuesFolder } from '../files/disk-files.ts'
import { readLevelManifest } from '../files/manifest.ts'
import { syncFile } from '../files/sync-directory.ts'
import { dataFiles, type LevelDb, newestOf, openFiles } from '../level.ts'
import type { LevelOptions } from '../level-options.ts'

const rowsAtOnce = 256

/** Which files to read, and where to put their rows. */
export interface CopyRequest {
  readonly directory: string
  readonly into: string
  readonly options: LevelOptions
  /** `manifest` reads the tables that the manifest names. `repair` lets LevelDB build a new manifest from all tables. */
  readonly method: 'manifest' | 'repair'
  /** The names of files that are not read. */
  readonly leftOut: readonly string[]
}

export interface CopyCounts {
  /** The copied rows of all kinds. */
  rows: number
  /** The copied rows that are keys of clients, including deleted keys. */
  keys: number
  /** The keys that were left out because only an outdated copy of them was readable. */
  outdatedKeys: number
}

export type CopyOutcome =
  | { readonly kind: 'copied'; readonly counts: CopyCounts }
  | { readonly kind: 'failed'; readonly reason: string }

/** Returns the directory in which LevelDB works on the damaged files, during a copy to `into`. */
export function scratchDirectoryOf(into: string): string {
  return `${into}.source`
}

/**
 * Copies the readable rows of a closed database into a new one, and leaves the original as it is. LevelDB may abort, so
 * run this in a child process.
 */
export async function copyReadableRows(request: CopyRequest): Promise<CopyCounts> {
  const { directory, into, options, method, leftOut } = request
  const scratch = scratchDirectoryOf(into)
  await removeAll(into)
  await removeAll(scratch)
  try {
    await linkFiles(directory, scratch, leftOut)
    if (method === 'repair') await repair(scratch)
    else await refuseOutdatedManifest(scratch)
    const source = await openFiles(scratch, options)
    const target = await openFiles(into, options)
    try {
      await linkValueFiles(directory, into)
      return await copyReadable(source, target)
    } finally {
      await source.close()
      await target.close()
    }
  } finally {
    await removeAll(scratch)
  }
}

/** If the log that the manifest names has since become a table, LevelDB would delete that table as it opens. */
async function refuseOutdatedManifest(directory: string): Promise<void> {
  const { log, tables } = await readLevelManifest(directory)
  const files = await dataFiles(directory)
  const omitsTable = files.some((name) => name.endsWith('.ldb') && !tables.has(name))
  if (omitsTable && !files.includes(log ?? '')) throw new Error('the manifest is outdated')
}

/** The copied rows name the same files. No start changes a value file, and the mover deletes those that no row names. */
async function linkValueFiles(from: string, to: string): Promise<void> {
  if ((await valueFileNumbers(from)).length === 0) return
  await linkFiles(join(from, valuesFolder), join(to, valuesFolder), [])
  await syncDatabaseNames(to)
}

/**
 * Gives LevelDB a directory of its own with the same files. Hard links are safe, because it modifies no table, log or
 * manifest that exists.
 */
export async function linkFiles(
  from: string,
  to: string,
  leftOut: readonly string[]
): Promise<void> {
  await mkdir(to, { recursive: true })
  const entries = await readdir(from, { withFileTypes: true })
  const unwanted = new Set(['LOCK', 'LOG', 'LOG.old', ...leftOut])
  const files = entries.filter((entry) => entry.isFile() && !unwanted.has(entry.name))
  if (files.length === 0) throw new Error('there are no files')
  for (const { name } of files) {
    const source = join(from, name)
    const target = join(to, name)
    // Some file systems have no hard links.
    await link(source, target).catch(() => copySynced(source, target))
  }
}

async function copySynced(source: string, target: string): Promise<void> {
  await copyFile(source, target)
  await syncFile(target)
}

async function repair(directory: string): Promise<void> {
  assert('repair' in Level && typeof Level.repair === 'function', 'level is classic-level')
  await Level.repair(directory)
}

async function copyReadable(source: LevelDb, target: LevelDb): Promise<CopyCounts> {
  const counts = { rows: 0, keys: 0, outdatedKeys: 0 }
  for await (const entries of readableEntries(source)) {
    const batch = target.batch()
    const kept = entries.filter(([key]) => survivesSalvage(key))
    // The lookups only tell whether a newer copy is unreadable. With a damaged filter or without the manifest, they may
    // find an older copy than the iterator.
    const found = await Promise.all(kept.map(([key, shown]) => newestOf(source, key, shown)))
    for (const [i, [key, value]] of kept.entries()) {
      if (found[i] === null) {
        if (isObjectRowKey(key)) counts.outdatedKeys++
        continue
      }
      batch.put(key, value)
      counts.rows++
      if (isObjectRowKey(key)) counts.keys++
    }
    await batch.write()
  }
  await syncLogs(target.location)
  return counts
}

/** Syncs the write-ahead logs in a LevelDB directory. LevelDB's own `sync` leaves the older logs unsynced. */
async function syncLogs(directory: string): Promise<void> {
  for (const name of await readdir(directory)) {
    if (!name.endsWith('.log')) continue
    const log = await open(join(directory, name), 'r+').catch((error: NodeJS.ErrnoException) => {
      // LevelDB deletes a log only after it has synced the table that replaces it.
      if (error.code !== 'ENOENT') throw error
    })
    await log?.datasync().finally(() => log.close())
  }
}

/**
 * Yields all readable rows. An iterator skips unreadable blocks and fails its last read, so the tail is read again row
 * by row.
 */
async function* readableEntries(
  level: LevelDb
): AsyncGenerator<readonly (readonly [Buffer, Buffer])[]> {
  let last: Buffer | null = null
  for (const size of [rowsAtOnce, 1]) {
    const iterator = level.iterator<Buffer, Buffer>(last === null ? {} : { gt: last })
    try {
      for (;;) {
        const entries: [Buffer, Buffer][] = await iterator.nextv(size)
        if (entries.length === 0) return
        last = entries.at(-1)?.[0] ?? last
        yield entries
      }
    } catch (thrown) {
      if (!isDamage(thrown)) throw thrown
    } finally {
      await iterator.close()
    }
  }
}
