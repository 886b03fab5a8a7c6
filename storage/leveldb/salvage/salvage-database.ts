/** The offline rescue of a damaged database, which `anneal salvage` runs. See docs/internals/storage.md#salvage. */

import { fork } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { rename, stat } from 'node:fs/promises'
import { extname, join } from 'node:path'
import { AnnealError } from '../../../core/errors.ts'
import { mebi } from '../../../core/limits.ts'
import { areFilesDamaged, rootMessage } from '../../rows/damage.ts'
import { type DatabasePaths, databasePathsIn, holdsRows, removeAll } from '../database-directory.ts'
import { checkFiles } from '../files/check-files.ts'
import { checkTable } from '../files/check-table.ts'
import { syncDirectory } from '../files/sync-directory.ts'
import { dataFiles } from '../level.ts'
import type { LevelOptions } from '../level-options.ts'
import { checkValues, type LostValues } from './check-values.ts'
import {
  type CopyCounts,
  type CopyOutcome,
  type CopyRequest,
  scratchDirectoryOf
} from './copy-readable-rows.ts'

export type SalvageResult = RowsResult & { readonly lostValues: LostValues }

type RowsResult =
  /** LevelDB's files have no damage, and stay as they are. */
  | { readonly kind: 'intact' }
  /** An earlier salvage had copied the rows, and this one has put its result in place. */
  | { readonly kind: 'resumed' }
  | ({ readonly kind: 'salvaged' } & SalvageReport)

export interface SalvageReport extends Rescue {
  /** The directory that now holds the damaged database. */
  readonly original: string
  /** The first damage that a check of the files finds, or null if they pass it now. */
  readonly damage: string | null
}

interface Rescue {
  readonly counts: CopyCounts
  /** The tables that fail a checksum. The rows in their damaged blocks are lost. */
  readonly damagedTables: readonly string[]
  /** The tables that could not be read at all. All their rows are lost. */
  readonly skippedTables: readonly string[]
}

const options: LevelOptions = {
  cacheBytes: 8 * mebi,
  writeBufferBytes: 16 * mebi,
  tableBytes: 4 * mebi,
  maxOpenTables: 500
}

/**
 * Replaces the damaged database of a stopped node by a copy of its readable rows, and keeps the original. If the node has
 * set a database aside and has not been refilled, this salvages that database. The caller must hold the directory's lock.
 *
 * Errors: `disk_full`; `internal` if nothing is readable. The databases are unchanged then.
 */
export async function salvageDatabase(data: string): Promise<SalvageResult> {
  const paths = databasePathsIn(data)
  const result = await salvageRows(data, paths)
  return { ...result, lostValues: await checkValues(paths.database, options) }
}

async function salvageRows(data: string, paths: DatabasePaths): Promise<RowsResult> {
  if (existsSync(paths.salvaged)) {
    await installSalvaged(data, paths)
    return { kind: 'resumed' }
  }
  const isSetAside = existsSync(paths.refillingMark) && existsSync(paths.setAside)
  const source = isSetAside ? paths.setAside : paths.database
  if (!(await holdsRows(source))) throw unreadable(source, 'it has no tables and no logs')
  const damage = await findDamage(source)
  if (damage === null && !isSetAside && !existsSync(paths.damagedMark)) return { kind: 'intact' }

  const partial = `${paths.salvaged}.part`
  const rescue = await rescueRows(source, partial)
  await rename(partial, paths.salvaged)
  await installSalvaged(data, paths)
  const original = isSetAside ? paths.setAside : paths.beforeSalvage
  return { kind: 'salvaged', original, damage, ...rescue }
}

/** Puts the salvaged database in place. The node refuses to start until the last step, and each step can be repeated. */
async function installSalvaged(data: string, paths: DatabasePaths): Promise<void> {
  if (existsSync(paths.database)) {
    await removeAll(paths.beforeSalvage)
    await rename(paths.database, paths.beforeSalvage)
  }
  await removeAll(paths.damagedMark)
  await removeAll(paths.refillingMark)
  await syncDirectory(data)
  await rename(paths.salvaged, paths.database)
  await syncDirectory(data)
}

/**
 * Copies the readable rows to `into`, with the first method that works. A flipped bit can make LevelDB abort whenever it
 * reads or compacts a table, so the last method leaves out the tables that fail a checksum.
 */
async function rescueRows(directory: string, into: string): Promise<Rescue> {
  const damagedTables = await findDamagedTables(directory)
  const attempts: Pick<CopyRequest, 'method' | 'leftOut'>[] = [
    { method: 'manifest', leftOut: [] },
    { method: 'repair', leftOut: [] }
  ]
  if (damagedTables.length > 0) attempts.push({ method: 'repair', leftOut: damagedTables })
  const reasons: string[] = []
  for (const { method, leftOut } of attempts) {
    const outcome = await copyInChild({ directory, into, options, method, leftOut })
    if (outcome.kind === 'copied')
      return { counts: outcome.counts, damagedTables, skippedTables: leftOut }
    await removeAll(into)
    await removeAll(scratchDirectoryOf(into))
    if (outcome.reason.includes('No space left')) {
      const message = `cannot salvage the database in ${directory}, because its disk is full: ${outcome.reason}. Free as much space as the database takes, and run the command again`
      throw new AnnealError('disk_full', message)
    }
    reasons.push(outcome.reason)
  }
  throw unreadable(directory, reasons.join('; '))
}

async function copyInChild(request: CopyRequest): Promise<CopyOutcome> {
  // The extension differs between the source and the bundle.
  const program = new URL(`./salvage-process${extname(import.meta.url)}`, import.meta.url)
  const child = fork(program, { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] })
  let outcome: CopyOutcome = { kind: 'failed', reason: 'LevelDB crashed the process' }
  child.on('message', (reply: CopyOutcome) => {
    outcome = reply
  })
  child.send(request)
  await once(child, 'close')
  return outcome
}

/** Returns the first damage in the files of a database, or null. */
async function findDamage(directory: string): Promise<string | null> {
  try {
    await checkFiles(directory, Infinity)
    return null
  } catch (thrown) {
    if (!areFilesDamaged(thrown)) throw thrown
    return rootMessage(thrown)
  }
}

async function findDamagedTables(directory: string): Promise<string[]> {
  const damaged: string[] = []
  for (const name of await dataFiles(directory)) {
    if (!name.endsWith('.ldb')) continue
    const path = join(directory, name)
    try {
      await checkTable(path, (await stat(path)).size)
    } catch (thrown) {
      if (!areFilesDamaged(thrown)) throw thrown
      damaged.push(name)
    }
  }
  return damaged
}

function unreadable(directory: string, reason: string): AnnealError {
  const message = `the database in ${directory} could not be salvaged: ${reason}. Move the directory away and start the node empty. It then fetches its data from other replicas, if there are any; otherwise restore a backup`
  return new AnnealError('internal', message)
}
