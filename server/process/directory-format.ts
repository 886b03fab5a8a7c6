import { open, readdir, readFile, rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { AnnealError, messageOf } from '../../core/errors.ts'
import { makeDirectory } from '../../storage/leveldb/level.ts'

/** Raise this number whenever a stored row or file changes its meaning. Format 1 had no format file. */
export const directoryFormat = 4

const formatFile = 'format'
const formatPattern = /^anneal data format (\d{1,9})\n$/
/** The database, and the copies that a salvage leaves beside it. */
const databasePattern = /^db(\.|$)/

/**
 * Checks the format of a data directory, and records it in a new one. This must precede every other use of the
 * directory, because opening LevelDB rewrites its files.
 *
 * Errors: `internal` if the directory has another format, or cannot be read or created.
 */
export async function claimDirectory(directory: string): Promise<void> {
  const problem = await formatProblem(directory).catch((thrown: unknown) => {
    const message = `cannot use the data directory ${directory}: ${messageOf(thrown)}. Check that it is writable and that its disk has room`
    throw new AnnealError('internal', message, {}, thrown)
  })
  if (problem === null) return
  throw new AnnealError(
    'internal',
    `the data directory ${directory} ${problem}, and this release reads only format ${directoryFormat}. Nothing in it was changed. Run the release that wrote it and move the data with \`anneal export\` and \`anneal import\`, or give this node an empty directory`
  )
}

async function formatProblem(directory: string): Promise<string | null> {
  await makeDirectory(directory)
  const names = await readdir(directory)
  if (names.includes(formatFile)) {
    const [, format] = formatPattern.exec(await readFile(join(directory, formatFile), 'utf8')) ?? []
    if (format === undefined) return `has an unreadable file "${formatFile}"`
    return Number(format) === directoryFormat ? null : `has format ${format}`
  }
  if (names.some((name) => databasePattern.test(name))) return 'has the earlier format 1'
  await recordFormat(directory)
  return null
}

/**
 * Writes the format file durably, before the database exists. Otherwise a crash could leave a directory that looks like
 * an earlier format.
 */
async function recordFormat(directory: string): Promise<void> {
  const partial = join(directory, `${formatFile}.part`)
  await writeFile(partial, `anneal data format ${directoryFormat}\n`, { flush: true, mode: 0o600 })
  await rename(partial, join(directory, formatFile))
  const handle = await open(directory, 'r')
  await handle.sync().finally(() => handle.close())
}
