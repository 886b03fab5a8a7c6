import { existsSync } from 'node:fs'
import { mkdir, readdir } from 'node:fs/promises'
import { dirname } from 'node:path'
import type { AbstractLevel } from 'abstract-level'
import { Level } from 'level'
import { noBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { areFilesDamaged, isDamage, rootCause, rootMessage } from '../rows/damage.ts'
import type { Database } from '../rows/database.ts'
import { bytesOf, isCutShort, sliceBytesMax } from '../rows/database.ts'
import type { RowRange } from '../rows/keys.ts'
import { fenceRowKeys } from '../rows/keys.ts'
import { syncLogs, withSyncBarrier } from './sync-barrier.ts'

/** On Node.js `level` is classic-level, but its types list only the methods that browsers have too. */
export interface LevelDb extends Level<Buffer, Buffer> {
  compactRange(start: Buffer, end: Buffer): Promise<void>
  getProperty(name: string): string
}
type AnyLevel = AbstractLevel<string | Buffer | Uint8Array, Buffer, Buffer>

export interface LevelOptions {
  readonly cacheBytes: number
  readonly writeBufferBytes: number
  /** Tables are mapped into memory whole. */
  readonly maxOpenTables: number
}

/**
 * LevelDB keeps 64 tables open at the least, and whoever goes through all rows maps as many as are. Of its usual size of 2 MiB
 * they take 64 MiB more, and random reads are no faster.
 */
const tableBytes = 1024 * 1024
// What LevelDB takes off for its log, manifest and lock.
const openFilesBesideTables = 10
const bufferEncodings = { keyEncoding: 'buffer', valueEncoding: 'buffer' } as const

/**
 * Opens the LevelDB in `directory`, or creates it.
 *
 * Errors: AnnealError `internal` that says what is wrong with the directory and what to do.
 */
export async function openLevel(directory: string, options: LevelOptions): Promise<Database> {
  try {
    const level = await openFiles(directory, options)
    return await prepare(level, options).catch(async (thrown) => {
      // It holds the lock of the directory, in which a salvage may put another database.
      await level.close().catch(() => {})
      throw thrown
    })
  } catch (thrown) {
    throw explain(directory, thrown)
  }
}

async function prepare(level: LevelDb, options: LevelOptions): Promise<Database> {
  const database = adaptLevel(level)

  // Compacting a range writes out what is in memory before it finds that the range is empty.
  const flush = () => level.compactRange(belowAllKeys, belowAllKeys)
  await putFences(database, flush)
  const { writeBufferBytes } = options
  const compact = async ({ from, to }: RowRange, freeBytes: number): Promise<boolean> => {
    if (Math.max(writeBufferBytes, compactionBytes(level)) > freeBytes) return false
    // The log of what is in memory goes once that is a table, which may be one of level 0.
    await flush()
    if (compactionBytes(level) > freeBytes) return false
    await level.compactRange(from, to)
    return true
  }
  let compacting = Promise.resolve(true)
  return {
    ...withSyncBarrier(database, () => syncLogs(level.location)),
    compact: (range, freeBytes) => {
      compacting = compact(range, freeBytes)
      return compacting
    },
    // The library closes the database under a compact that is in progress.
    close: () => compacting.catch(() => false).then(() => database.close())
  }
}

/**
 * What compacting takes before it deletes any table. Each of the tables of level 0 may have rows of every range: they are merged
 * with one another and with those of level 1. Deeper down it is one table with those that it overlaps of the next level.
 */
function compactionBytes(level: LevelDb): number {
  const [newest = 0, first = 0] = levelBytes(level.getProperty('leveldb.stats'))
  return Math.max(newest === 0 ? 0 : newest + first, tablesPerCompaction * tableBytes)
}

/** By level, from the table that LevelDB makes for people. */
function levelBytes(stats: string): readonly number[] {
  const lines = stats.matchAll(/^ *(\d+) +\d+ +(\d+) .*$/gm)
  const bytes: number[] = []
  for (const [, level, mebibytes] of lines) bytes[Number(level)] = Number(mebibytes) * 1024 * 1024
  return bytes
}

/** Each level has ten times the tables of the one before. */
const tablesPerCompaction = 12

/** In a table of their own: one with other rows as well would overlap with all objects, and be merged with them. */
async function putFences(database: Database, flush: () => Promise<void>): Promise<void> {
  const missing = fenceRowKeys.filter((key) => !isReadable(database, key))
  if (missing.length === 0) return
  await database.batch(
    missing.map((key) => ({ type: 'put', key, value: key }) as const),
    { sync: true }
  )
  await flush()
}

function isReadable(database: Database, key: Buffer): boolean {
  try {
    return database.getSync(key) !== undefined
  } catch {
    // What is damaged is found out where something is wanted of it.
    return false
  }
}

/** As `openLevel`, the database itself. Errors: its own. */
export async function openFiles(directory: string, options: LevelOptions): Promise<LevelDb> {
  await makeDirectory(directory)
  // LevelDB treats a directory without CURRENT as new, and deletes its tables.
  if (!(await readdir(directory)).includes('CURRENT') && (await dataFiles(directory)).length > 0) {
    throw new Error('Corruption: the file CURRENT is gone, but there are tables')
  }
  const level = new Level<Buffer, Buffer>(directory, {
    ...bufferEncodings,
    cacheSize: options.cacheBytes,
    writeBufferSize: options.writeBufferBytes,
    maxFileSize: tableBytes,
    maxOpenFiles: options.maxOpenTables + openFilesBesideTables
  })
  await level.open()
  return level as LevelDb
}

/** Anything of the abstract-level family, opened with buffers for keys and values, as a Database. */
export function adaptLevel(level: AnyLevel): Database {
  return {
    // Without options it does not look up encodings, for each row again.
    getSync: (key) => level.getSync(key),
    async batch(operations, { sync }) {
      // Handed over one by one they take two thirds of the time of an array.
      const batch = level.batch()
      for (const operation of operations) {
        if (operation.type === 'put') batch.put(operation.key, operation.value)
        else batch.del(operation.key)
      }
      await batch.write({ ...{ sync } })
    },
    async slice(from, to, limit) {
      const range = { gte: from, lt: to, limit: limit + 1, highWaterMarkBytes: sliceBytesMax }
      const iterator = level.iterator({ ...bufferEncodings, ...range })
      try {
        const rows = await readAll(iterator, limit)
        // What it read last stays in memory of its own, of which V8 knows nothing, until it is collected or reads again:
        // hundreds of MiB in a walk over everything, or where many walk a little.
        const last = rows.at(-1)
        const isFull = rows.length === limit || isCutShort(rows)
        if (last !== undefined && (isFull || bytesOf(rows) > leftBytesMax)) {
          // At its end, where the others have been, it also tells of blocks that it went past.
          iterator.seek(isFull ? belowAllKeys : last[0])
          await iterator.nextv(1)
        }
        return rows
      } finally {
        await iterator.close()
      }
    },
    async sliceReadable(from, to, limit) {
      const iterator = level.iterator({ ...bufferEncodings, gte: from, lt: to, limit })
      const rows: [Buffer, Buffer][] = []
      try {
        // One by one: an iterator goes past a block that it cannot read, and says so, instead of the last rows, at its end.
        for (;;) {
          const [row] = await iterator.nextv(1)
          if (row === undefined) return rows
          rows.push([row[0], newestOf(level, row[0], noBytes) ?? noBytes])
          if (isCutShort(rows)) return rows
        }
      } catch (thrown) {
        if (!isDamage(thrown)) throw thrown
        return rows
      } finally {
        await iterator.close()
      }
    },
    close: () => level.close()
  }
}

/** With less left behind, reading again costs more than it saves. */
const leftBytesMax = 16 * 1024

/**
 * What an iterator shows may be an older copy, where the newest is in a block that cannot be read: then null. `otherwise`
 * where there is none but for an iterator.
 */
export function newestOf(level: AnyLevel, key: Buffer, otherwise: Buffer): Buffer | null {
  try {
    return level.getSync(key, bufferEncodings) ?? otherwise
  } catch (thrown) {
    if (!isDamage(thrown)) throw thrown
    return null
  }
}

const belowAllKeys = Buffer.of(0)

/** A call may end early when it has gathered many bytes; only an empty one is the end of the range. */
async function readAll(
  iterator: { nextv(size: number): Promise<[Buffer, Buffer][]> },
  limit: number
): Promise<[Buffer, Buffer][]> {
  const rows = await iterator.nextv(limit)
  while (rows.length > 0 && rows.length < limit && !isCutShort(rows)) {
    const more = await iterator.nextv(limit - rows.length)
    if (more.length === 0) break
    rows.push(...more)
  }
  return rows
}

/** Lists the tables and logs in a directory, which need not exist. */
export async function dataFiles(directory: string): Promise<readonly string[]> {
  const files = await readdir(directory).catch(() => [])
  return files.filter((file) => /\.(ldb|log)$/.test(file)).sort()
}

/**
 * What a node met in its files while it started. LevelDB opens with tables that cannot be read, and says so only when
 * somebody reads there.
 *
 * Returns what was thrown where it has nothing to do with the database, otherwise as `openLevel` would throw it.
 */
export function explainFirstReads(directory: string, thrown: unknown): unknown {
  if (thrown instanceof AnnealError) return thrown
  return /^(IO error|Corruption)/.test(rootMessage(thrown)) ? explain(directory, thrown) : thrown
}

function explain(directory: string, thrown: unknown): AnnealError {
  const whatToDo = isLocked(thrown)
    ? 'Another process has it open: stop that one, or give this node a data directory of its own.'
    : areFilesDamaged(thrown)
      ? 'The files are damaged. Move the directory away and start again: the node fetches its data from the other replicas.'
      : 'Check that the directory exists, is writable and that its disk is not full.'
  const message = `cannot open the database in ${directory}: ${rootMessage(thrown)}. ${whatToDo}`
  return new AnnealError('internal', message, {}, thrown)
}

/** Whether that was thrown because another process has the database open. */
export function isLocked(thrown: unknown): boolean {
  return Object(rootCause(thrown)).code === 'LEVEL_LOCKED'
}

/**
 * Makes a directory and those above it, unless they are there. Node.js can do this as well, but never comes to an end
 * below a directory that takes none in and says that it does not exist, as /proc does.
 *
 * Errors: those of `mkdir`. Where a file has the name of the directory, whoever uses it finds that out.
 */
export async function makeDirectory(path: string): Promise<void> {
  if (existsSync(path)) return
  if (dirname(path) !== path) await makeDirectory(dirname(path))
  await mkdir(path).catch((thrown: NodeJS.ErrnoException) => {
    // Somebody else was faster.
    if (thrown.code !== 'EEXIST') throw thrown
  })
}
