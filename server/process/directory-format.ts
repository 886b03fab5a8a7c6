import { open, readdir, readFile, rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { AnnealError, messageOf } from '../../core/errors.ts'
import { featureLevelProblem, latestFeatureLevel } from '../../core/feature-level.ts'
import { makeDirectory } from '../../storage/leveldb/level.ts'

/**
 * The number of all stored forms. It rises with any change of a row or a file, so that an older release refuses the directory.
 * A node writes the new forms only at `latestFeatureLevel`, and the directory gets this number only then.
 * `test/processes/upgrade/stored-forms.test.ts` checks that. Format 1 had no format file.
 */
export const directoryFormat = 14
/** The format of the last release that lacks `latestFeatureLevel`. A directory keeps it while its node may go back to that release. */
const lastReleaseFormat = 13
/** The format of the forms that this release writes at any level. */
const oldestLevelFormat = 13
/** The format of releases 0.3.0 and 0.4.0. This release reads all forms from this one on. */
const oldestFormat = 8

/** Every data directory has this file, and hardly any other directory has. */
export const formatCopyFile = 'format.copy'
/** Either file is enough, so that damage to one does not keep the node from starting. */
const formatFiles = ['format', formatCopyFile]
/** The database, and the copies that a salvage leaves beside it. */
const databasePattern = /^db(\.|$)/

/**
 * Checks the format of a data directory, and raises an earlier one to `oldestLevelFormat`. This must precede every other use
 * of the directory, because opening LevelDB rewrites its files.
 *
 * Errors: `internal` if the directory has a format that this release cannot read or a feature level above `levelMax`, or cannot be read or created.
 */
export async function claimDirectory(
  directory: string,
  levelMax = latestFeatureLevel
): Promise<void> {
  const unusable = (thrown: unknown): never => {
    const message = `cannot use the data directory ${directory}: ${messageOf(thrown)}. Check that it is writable and that its disk has room`
    throw new AnnealError('internal', message, {}, thrown)
  }
  await makeDirectory(directory).catch(unusable)
  const names = await readdir(directory).catch(unusable)
  const levels = names.map((name) => Number(/^feature-level-(\d+)$/.exec(name)?.[1] ?? 1))
  const tooHigh = featureLevelProblem('this node', levelMax, Math.max(...levels))
  if (tooHigh !== null) {
    throw new AnnealError('internal', `${tooHigh}. Nothing in ${directory} was changed`)
  }
  const formats = await readFormats(directory).catch(unusable)
  const problem = formatProblem(formats, names)
  if (problem === null)
    return recordFormat(directory, Math.max(oldestLevelFormat, ...formats)).catch(unusable)
  throw new AnnealError(
    'internal',
    `the data directory ${directory} ${problem}, and this release reads only formats ${oldestFormat} to ${directoryFormat}. Nothing in it was changed. Run the release that wrote it and move the data with \`anneal export\` and \`anneal import\`, or give this node an empty directory`
  )
}

/**
 * Records a feature level where `claimDirectory` sees it, and the format of the forms that the level allows. The file of the
 * level is empty, so it has no byte that could be damaged.
 */
export async function markFeatureLevel(directory: string, level: number): Promise<void> {
  if (level > 1)
    await writeFile(join(directory, `feature-level-${level}`), '', { flush: true, mode: 0o600 })
  if (level === latestFeatureLevel - 1)
    await recordFormat(directory, Math.max(lastReleaseFormat, ...(await readFormats(directory))))
  if (level === latestFeatureLevel) await recordFormat(directory, directoryFormat)
}

/** Returns the numbers in the format files that are intact. */
async function readFormats(directory: string): Promise<number[]> {
  const texts = await Promise.all(formatFiles.map((name) => readUnlessLost(join(directory, name))))
  return texts.map(parseFormat).filter((format) => format !== null)
}

/** Says why this release cannot read the directory; null if it can. */
function formatProblem(formats: readonly number[], names: readonly string[]): string | null {
  const other = formats.find((format) => format < oldestFormat || format > directoryFormat)
  if (other !== undefined) return `has format ${other}`
  if (formats.length === 0) {
    if (names.includes('format')) return 'has an unreadable file "format"'
    if (names.some((name) => databasePattern.test(name))) return 'has the earlier format 1'
  }
  return null
}

/** Writes the format files that are missing, damaged or of an earlier format. */
async function recordFormat(directory: string, format: number): Promise<void> {
  for (const name of formatFiles) {
    const path = join(directory, name)
    const text = await readUnlessLost(path)
    if (text === formatText(format)) continue
    // The file is durable before the database exists. Otherwise a crash could leave a directory that looks like
    // an earlier format.
    const partial = `${path}.part`
    await writeFile(partial, formatText(format), { flush: true, mode: 0o600 })
    await rename(partial, path)
    const handle = await open(directory, 'r')
    await handle.sync().finally(() => handle.close())
  }
}

function readUnlessLost(path: string): Promise<string> {
  return readFile(path, 'utf8').catch((thrown: NodeJS.ErrnoException) => {
    if (thrown.code === 'ENOENT' || thrown.code === 'EIO') return ''
    throw thrown
  })
}

/** Returns null for a damaged text. Earlier formats had only the first line. */
function parseFormat(text: string): number | null {
  const [line, digits] = /^anneal data format (\d{1,9})\n/.exec(text) ?? []
  const format = Number(digits)
  return text === line || text === formatText(format) ? format : null
}

/** The checksum tells a flipped digit from another format. */
function formatText(format: number): string {
  const line = `anneal data format ${format}\n`
  return `${line}checksum ${crc32(line)}\n`
}
