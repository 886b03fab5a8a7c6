/** The source's side of a clone. See docs/internals/storage.md#clones. */

import { type FileHandle, open, stat } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { AnnealError, codeOf } from '../../../core/errors.ts'
import { valueFileName } from '../../values/files.ts'
import { databasePathsIn } from '../database-directory.ts'
import { unlessMissing, valueFileNumbers, valuesFolder } from '../files/disk-files.ts'
import { readLevelManifest } from '../files/manifest.ts'
import { readSyncedNumber } from '../files/synced-file.ts'
import { dataFiles } from '../level.ts'

/** The first line of a round. Each file follows as a `RoundFile` in one line, and then its bytes. */
export interface RoundHead {
  /** Names one opening of one database. Any other may use the same numbers for other tables. */
  readonly opening: string
  readonly clusterId: string
  readonly featureLevel: number
  /** The logs of a checkpoint must reach at least this batch. */
  readonly synced: number
  /** All tables that the database has now, and the value files that no longer change. Those travel like tables. */
  readonly tables: readonly RoundFile[]
}

export interface RoundFile {
  readonly name: string
  readonly size: number
}

/** A round keeps this many tables open, which outlive their deletion. If the receiver lacks no others, the round is the last. */
const pinnedTablesMax = 16
/** A round sends at least this share of the missing tables. Each round lists all tables, so there must be few rounds. */
const roundShare = 1 / 16
const attemptsMax = 10
/** Encrypting this much holds the event loop for less than a millisecond. */
const readBytes = 512 * 1024

/**
 * Yields one round from the files of an open database: the oldest tables that the receiver lacks. The last round ends with
 * the logs, the value files that still grow, and the manifest. LevelDB writes the manifest before it deletes a file, so those are what a power cut would have
 * left. A yielded buffer is valid until the next one is asked for.
 *
 * Errors: `internal` if a file stays missing or is too short; those of the disk.
 */
export async function* sendRound(
  data: string,
  source: Pick<RoundHead, 'opening' | 'clusterId' | 'featureLevel'>,
  received: ReadonlySet<string>
): AsyncGenerator<Buffer> {
  const { database } = databasePathsIn(data)
  const synced = await readSyncedNumber(data).catch(() => 0)
  const opened = new Map<string, FileHandle>()
  try {
    const { tables, files } = await openRound(database, received, opened)
    yield lineOf({ ...source, synced, tables })
    const buffer = Buffer.allocUnsafe(readBytes)
    for (const { name, size } of files) {
      const file = opened.get(name) ?? (await open(pathOfFile(database, name)).catch(unlessMissing))
      if (file === null) continue
      opened.set(name, file)
      yield lineOf({ name, size })
      for (let position = 0; position < size;) {
        const { bytesRead } = await file.read(
          buffer,
          0,
          Math.min(readBytes, size - position),
          position
        )
        if (bytesRead === 0) throw damagedSource(name, 'is too short')
        yield buffer.subarray(0, bytesRead)
        position += bytesRead
      }
      await file.close()
    }
  } finally {
    await closeAll(opened)
  }
}

/** Chooses the files of a round, and opens the first ones. If a compaction has deleted one of those, it begins again. */
async function openRound(
  database: string,
  received: ReadonlySet<string>,
  opened: Map<string, FileHandle>
): Promise<Record<'tables' | 'files', RoundFile[]>> {
  const openOne = async (name: string) => {
    const file = await open(pathOfFile(database, name))
    opened.set(name, file)
    return { name, size: (await file.stat()).size }
  }
  for (let attempt = 1; ; attempt++) {
    const manifest = await readLevelManifest(database)
    const sealed = await valueFileNumbers(database)
    const newest = sealed.pop()
    const tables = [...manifest.tables].map(([name, size]) => ({ name, size }))
    tables.push(...(await sizesOf(database, sealed.map(valueFileName))))
    const missing = tables
      .filter(({ name }) => !received.has(idOfFile(name)))
      .sort((a, b) => numberOfFile(a.name) - numberOfFile(b.name))
    const files = missing.slice(0, Math.max(pinnedTablesMax, missing.length * roundShare))
    try {
      for (const { name, size } of files.slice(0, pinnedTablesMax))
        if ((await openOne(name)).size < size) throw damagedSource(name, 'is too short')
      if (missing.length > pinnedTablesMax) return { tables, files }
      // A log is complete once a later one exists, so the logs are listed before their sizes are read.
      for (const name of await logsFrom(database, manifest.log)) files.push(await openOne(name))
      // The value files must reach at least as far as the logs, so their sizes are read afterwards.
      const later = (await valueFileNumbers(database)).filter((number) => number > (newest ?? 0))
      for (const number of newest === undefined ? later : [newest, ...later])
        files.push(await openOne(valueFileName(number)))
      files.push({ ...(await openOne(basename(manifest.path))), size: manifest.intactBytes })
      return { tables, files }
    } catch (thrown) {
      if (codeOf(thrown) !== 'ENOENT') throw thrown
      if (attempt === attemptsMax) throw damagedSource(basename(Object(thrown).path), 'is missing')
      await closeAll(opened)
    }
  }
}

/** Lists the oldest log that the manifest needs, even if it has been deleted since, and all later ones. */
async function logsFrom(database: string, oldest: string | null): Promise<string[]> {
  if (oldest === null) return []
  const isLater = (name: string) =>
    name.endsWith('.log') && numberOfFile(name) > numberOfFile(oldest)
  return [oldest, ...(await dataFiles(database)).filter(isLater)]
}

/** Leaves out the files that the mover has deleted. The logs that are read afterwards name none of their records. */
async function sizesOf(database: string, names: readonly string[]): Promise<RoundFile[]> {
  const found = names.map(async (name) => {
    const file = await stat(pathOfFile(database, name)).catch(unlessMissing)
    return file === null ? [] : { name, size: file.size }
  })
  return (await Promise.all(found)).flat()
}

export function isValueFile(name: string): boolean {
  return name.endsWith('.values')
}

export function pathOfFile(database: string, name: string): string {
  return join(database, isValueFile(name) ? valuesFolder : '', name)
}

/** Returns the short name by which a receiver lists a table or a value file. */
export function idOfFile(name: string): string {
  return `${isValueFile(name) ? 'v' : ''}${numberOfFile(name)}`
}

/** Returns the number in the name of a table, a log or a value file. */
export function numberOfFile(name: string): number {
  return Number.parseInt(name, 10)
}

async function closeAll(opened: Map<string, FileHandle>): Promise<void> {
  await Promise.all([...opened.values()].map((file) => file.close()))
  opened.clear()
}

function lineOf(value: RoundHead | RoundFile): Buffer {
  return Buffer.from(`${JSON.stringify(value)}\n`)
}

function damagedSource(name: string, problem: string): AnnealError {
  const message = `the database is damaged: its file ${name} ${problem}. Clone from another twin`
  return new AnnealError('internal', message)
}
