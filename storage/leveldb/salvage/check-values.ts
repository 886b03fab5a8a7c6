import { type Database, slicesOf } from '../../rows/database.ts'
import { objectsRange, valuesOfRange } from '../../rows/keys.ts'
import { largeValueOf } from '../../rows/row-loader.ts'
import { FileTable } from '../../values/file-table.ts'
import { valueFileName } from '../../values/files.ts'
import { openWithValueFiles } from '../../values/open-values.ts'
import { placeIn } from '../../values/record.ts'
import { ValueFiles } from '../../values/value-files.ts'
import { removeAll } from '../database-directory.ts'
import { DiskFiles } from '../files/disk-files.ts'
import { openLevel } from '../level.ts'
import type { LevelOptions } from '../level-options.ts'
import { linkFiles, scratchDirectoryOf } from './copy-readable-rows.ts'

/** The large values that the rows of a database name, and that its files do not hold intact. */
export interface LostValues {
  readonly count: number
  readonly files: readonly string[]
}

/**
 * Reads all large values of a closed database whose tables are intact. If a file is short or missing, it records that the operator has
 * accepted the loss, so that the node starts. Otherwise it changes nothing.
 */
export async function checkValues(directory: string, options: LevelOptions): Promise<LostValues> {
  const scratch = scratchDirectoryOf(directory)
  const files = new DiskFiles(directory, options)
  try {
    await removeAll(scratch)
    await linkFiles(directory, scratch, [])
    const rows = await openLevel(scratch, options)
    const table = await FileTable.load(rows, await files.list())
    const { database } = new ValueFiles(rows, files, table)
    const lost = await findLost(database).finally(database.close)
    if (table.loss !== null) await acceptLoss(directory, options)
    return lost
  } finally {
    await removeAll(scratch)
  }
}

async function findLost(database: Database): Promise<LostValues> {
  const files = new Set<number>()
  let count = 0
  for await (const rows of slicesOf(database, valuesOfRange(objectsRange))) {
    for (const [key, row] of rows) {
      const place = placeIn(key, row)
      if (place === null) continue
      const [result = null] = await database.getMany([key]).catch(() => [])
      if (!(largeValueOf(key, { id: '', result, row: null, value: null }) instanceof Error))
        continue
      files.add(place.file)
      count++
    }
  }
  return { count, files: [...files].sort((a, b) => a - b).map(valueFileName) }
}

/** This opening replaces the evidence by a pending loss, to which the next start reacts as to any other. */
async function acceptLoss(directory: string, options: LevelOptions): Promise<void> {
  const ignore = () => {}
  const log = { debug: ignore, info: ignore, warn: ignore, error: ignore }
  const level = await openLevel(directory, options)
  const files = new DiskFiles(directory, options)
  await openWithValueFiles(level, files, { number: 0, record: ignore }, log).finally(level.close)
}
