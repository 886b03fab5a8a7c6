import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { AnnealError } from '../../core/errors.ts'
import { mebi } from '../../core/limits.ts'
import type { Log } from '../../core/ports.ts'
import { areFilesDamaged, hasMetFullDisk } from '../rows/damage.ts'
import type { OpenedStorage } from '../values/open-values.ts'
import { DatabaseDirectory } from './database-directory.ts'
import { explainFirstReads } from './level.ts'
import type { LevelOptions } from './level-options.ts'

/** Runs the node. Closes the database, then resolves with null after a stop or with the storage error that ended the node. */
type Serve = (
  opened: OpenedStorage,
  files: DatabaseDirectory,
  onServing: () => void
) => Promise<AnnealError | null>

/** One process replaces a damaged database this often. A disk that keeps corrupting data must be replaced. */
const replacementsMax = 3
/** A start verifies this much of the tables, and leaves the rest to the scrub. */
const checkedBytesMax = 512 * mebi
/**
 * From the second crash on, each one multiplies those bytes by this. If a damaged table aborts every process before
 * the scrub has reached it, a start thus finds it at last.
 */
const checkedGrowth = 4
/** After repeated crashes, the scrub verifies the tables this many times as fast, until it has seen them all. */
const scrubHurry = 100

/**
 * Opens the database and calls `serve`. If files turn out to be damaged, sets the database aside and calls `serve`
 * again with an empty one. See docs/internals/storage.md#salvage.
 *
 * Errors: AnnealError if the database cannot be opened, or is damaged and may be the last copy; any error of `serve`.
 */
export async function runWithDatabase(
  {
    data,
    level,
    log,
    signal
  }: { data: string; level: LevelOptions; log: Log; signal: AbortSignal },
  serve: Serve
): Promise<void> {
  const files = new DatabaseDirectory(data, level, log)
  const { directory } = files
  const serveOnce = async (crashes: number): Promise<AnnealError | null> => {
    let opened: OpenedStorage | null = null
    try {
      opened = await files.open(checkedBytesMax * checkedGrowth ** Math.max(0, crashes - 1), signal)
      return await serve(
        crashes > 0 ? afterCrashes(opened, crashes, data) : opened,
        files,
        opened.onStarted
      )
    } catch (thrown) {
      await opened?.database.close().catch(() => {})
      const explained = explainFirstReads(directory, thrown)
      if (areFilesDamaged(explained) && !signal.aborted) return AnnealError.from(explained)
      throw explained
    }
  }
  try {
    const times = await leaveOpeningMark(data)
    if (times === 1) log.info({ directory }, crashedOnce)
    if (times > 1) log.warn({ directory, times }, crashedRepeatedly)
    await files.deletePartialClone()
    for (let replacements = 0; ;) {
      await files.setAsideIfDamaged()
      const failure = await serveOnce(times)
      if (failure === null) return
      if (hasMetFullDisk(failure)) continue
      await files.markDamaged(failure)
      if (replacements++ === replacementsMax) throw failure
    }
  } catch (thrown) {
    // A stop that interrupts the check of the files is no failure.
    if (!signal.aborted || thrown !== signal.reason) throw thrown
  } finally {
    await removeOpeningMark(data)
  }
}

/**
 * Forgets the crashes once the scrub has verified all tables. The time between them proves nothing, because the damaged key
 * may be read once a day. After repeated crashes, that pass comes early. The governor's bandwidth still limits it.
 */
function afterCrashes(opened: OpenedStorage, crashes: number, data: string): OpenedStorage {
  const { levels } = opened.database
  if (levels === null) return opened
  let owedPasses = 1
  const checkTables = async (passes: number) => {
    if (owedPasses <= 0) return levels.checkTables(passes)
    const added = crashes > 1 ? Math.min(owedPasses, passes * scrubHurry) : 0
    const bytes = await levels.checkTables(passes + added)
    owedPasses -= crashes > 1 ? added : passes
    if (owedPasses <= 0) await writeOpeningMark(data, 0)
    return bytes
  }
  return { ...opened, database: { ...opened.database, levels: { ...levels, checkTables } } }
}

const crashedOnce =
  'the previous process ended unexpectedly: it was killed, ran out of memory or crashed, or the machine lost power'
const crashedRepeatedly =
  'several processes in a row ended unexpectedly, perhaps at a damaged table; the node checks more of its files at each start, and the rest while it serves; if it keeps crashing, move the directory away and start again to fetch the data from the other replicas'

/**
 * Writes a file that exists while the database is open, and returns how many processes in a row have left it behind.
 * Some damage makes LevelDB abort the process, so only the next process can react.
 */
async function leaveOpeningMark(data: string): Promise<number> {
  const left = await readFile(join(data, 'opening'), 'utf8').catch(() => null)
  const times = left === null ? 0 : (Number(left) || 0) + 1
  await writeOpeningMark(data, times)
  return times
}

function writeOpeningMark(data: string, crashes: number): Promise<void> {
  return writeFile(join(data, 'opening'), String(crashes)).catch(() => {})
}

/** Records that the database did not crash the process. */
export function removeOpeningMark(data: string): Promise<void> {
  return rm(join(data, 'opening'), { force: true }).catch(() => {})
}
