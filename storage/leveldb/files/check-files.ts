import { existsSync } from 'node:fs'
import { stat, truncate } from 'node:fs/promises'
import { join } from 'node:path'
import { mebi } from '../../../core/limits.ts'
import { checkTable } from './check-table.ts'
import { corruption, rethrowAsCorruption } from './checksum.ts'
import { condenseManifest, readLevelManifest } from './manifest.ts'

/** A longer manifest is condensed before LevelDB reads it. */
const manifestBytesMax = 4 * mebi

/**
 * Checks the files of a closed database, and the blocks of its newest tables up to `bytesMax`. This must precede the
 * opening: LevelDB deletes the tables that an outdated manifest omits, and a compaction gives damaged rows new checksums.
 *
 * Errors: a corruption; the reason of the aborted signal.
 */
export async function checkFiles(directory: string, bytesMax: number, signal?: AbortSignal) {
  const found = await readLevelManifest(directory)
  const { path: manifest, intactBytes, log, tables } = found
  if (log !== null && !existsSync(join(directory, log)))
    throw corruption(directory, `the log ${log} is missing`)
  let checkedBytes = 0
  // Each start writes the manifest anew, level by level, so only the number of a table tells its age.
  const newestFirst = [...tables].sort(
    ([a], [b]) => Number.parseInt(b, 10) - Number.parseInt(a, 10)
  )
  for (const [name, size] of newestFirst) {
    signal?.throwIfAborted()
    const path = join(directory, name)
    const file = await stat(path).catch((thrown) => rethrowAsCorruption(path, thrown))
    if (file.size < size) throw corruption(path, 'it is truncated')
    if (checkedBytes < bytesMax) await checkTable(path, size)
    checkedBytes += size
  }
  // LevelDB refuses a manifest with a torn record. All files from before that record exist, so it is not needed.
  if ((await stat(manifest)).size > intactBytes) await truncate(manifest, intactBytes)
  // If the disk is full, LevelDB reads the long one.
  if (intactBytes > manifestBytesMax) await condenseManifest(found).catch(() => {})
}
