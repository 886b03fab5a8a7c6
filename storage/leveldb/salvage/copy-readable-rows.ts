import { link, mkdir, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { Level } from 'level'
import { assert } from '../../../core/assert.ts'
import { isDamage } from '../../rows/damage.ts'
import { levelFileName, readLevelManifest } from '../files/manifest.ts'
import { dataFiles, type LevelDb, newestOf, openFiles } from '../level.ts'
import type { LevelOptions } from '../level-options.ts'
import { syncLogs } from '../sync-barrier.ts'
import { survivesSalvage } from './salvaged-rows.ts'

const rowsAtOnce = 256
/** Logs and manifests take file numbers too, so the number of the next table is not known exactly. */
const blockedTableNames = 64

/** `levels` trusts the manifest and is fast. `tables` reads every table in the directory. */
export type SalvageWay = 'levels' | 'tables'

export interface SalvageRequest {
  readonly directory: string
  readonly options: LevelOptions
  readonly way: SalvageWay
  readonly into: string
  readonly leftOut: readonly string[]
}

/**
 * Copies the readable rows of a closed database into a new one, and returns their number. `tables` skips the files in
 * `leftOut`. LevelDB may abort, so run this in a child process.
 */
export async function salvageLevel({
  directory,
  into,
  options,
  way,
  leftOut
}: SalvageRequest): Promise<number> {
  const tables = `${into}.tables`
  await removeAll(into)
  await removeAll(tables)
  try {
    if (way === 'tables') await gatherTables(directory, tables, leftOut)
    else await refuseOutdatedManifest(directory)
    const source = await openFiles(way === 'tables' ? tables : directory, options)
    const target = await openFiles(into, options)
    try {
      return await copyReadable(source, target)
    } finally {
      await source.close()
      await target.close()
    }
  } finally {
    await removeAll(tables)
  }
}

/** If the log that the manifest names has since become a table, LevelDB would delete that table as it opens. */
async function refuseOutdatedManifest(directory: string): Promise<void> {
  const { log, tables } = await readLevelManifest(directory)
  const files = await dataFiles(directory)
  const omitsTable = files.some((name) => name.endsWith('.ldb') && !tables.has(name))
  if (omitsTable && !files.includes(log ?? '')) throw new Error('the manifest is outdated')
}

/** Builds a database of all tables that LevelDB can read but not compact. */
async function gatherTables(from: string, to: string, leftOut: readonly string[]): Promise<void> {
  await mkdir(to, { recursive: true })
  // Hard links are safe, because LevelDB never modifies these files.
  const entries = await readdir(from, { withFileTypes: true })
  const unwanted = new Set(['LOCK', ...leftOut])
  const files = entries.filter((entry) => entry.isFile() && !unwanted.has(entry.name))
  if (files.length === 0) throw new Error('there are no files')
  for (const { name } of files) await link(join(from, name), join(to, name))
  assert('repair' in Level && typeof Level.repair === 'function', 'level is classic-level')
  await Level.repair(to)
  await preventCompactions(to)
}

/**
 * Makes the first compaction fail, after which LevelDB attempts no other. The `level` package has no read-only mode, so
 * this takes the names of the next tables with directories. Without it:
 *
 * 1. A flipped bit has put the keys of one table out of order.
 * 2. The repair moves all tables to level 0, so LevelDB compacts them as soon as it opens.
 * 3. The compaction meets those keys and aborts the process, although every row could have been read.
 */
async function preventCompactions(directory: string): Promise<void> {
  const names = await readdir(directory)
  const numbers = names.map((name) => Number.parseInt(name.replace(/\D*/, ''), 10))
  const last = Math.max(0, ...numbers.filter(Number.isInteger))
  for (let number = last + 1; number <= last + blockedTableNames; number++) {
    await mkdir(join(directory, levelFileName(number, 'ldb')))
  }
}

async function copyReadable(source: LevelDb, target: LevelDb): Promise<number> {
  let rows = 0
  for await (const entries of readableEntries(source)) {
    const batch = target.batch()
    const kept = entries.filter(([key]) => survivesSalvage(key))
    // The lookups only tell whether a newer copy is unreadable. With a damaged filter or without the manifest, they may
    // find an older copy than the iterator.
    const found = await Promise.all(kept.map(([key, shown]) => newestOf(source, key, shown)))
    for (const [i, [key, value]] of kept.entries()) {
      if (found[i] === null) continue
      batch.put(key, value)
      rows++
    }
    await batch.write()
  }
  await syncLogs(target.location)
  return rows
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

/** Deletes a file or a whole directory, if it exists. */
export const removeAll = (path: string) => rm(path, { recursive: true, force: true })
