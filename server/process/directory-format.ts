import { open, readdir, readFile, rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { AnnealError, messageOf } from '../../core/errors.ts'
import { makeDirectory } from '../../storage/leveldb/level.ts'

/** Raise this number whenever a stored row or file changes its meaning. Format 1 had no format file. */
const directoryFormat = 8

/** Either file is enough, so that damage to one does not keep the node from starting. */
const formatFiles = ['format', 'format.copy']
/** The database, and the copies that a salvage leaves beside it. */
const databasePattern = /^db(\.|$)/

/**
 * Checks the format of a data directory, and records it in a new one. This must precede every other use of the
 * directory, because opening LevelDB rewrites its files.
 *
 * Errors: `internal` if the directory has another format, or cannot be read or created.
 */
export async function claimDirectory(directory: string): Promise<void> {
  const unusable = (thrown: unknown): never => {
    const message = `cannot use the data directory ${directory}: ${messageOf(thrown)}. Check that it is writable and that its disk has room`
    throw new AnnealError('internal', message, {}, thrown)
  }
  await makeDirectory(directory).catch(unusable)
  const problem = await formatProblem(directory).catch(unusable)
  if (problem === null) return mendFormatFiles(directory).catch(unusable)
  throw new AnnealError(
    'internal',
    `the data directory ${directory} ${problem}, and this release reads only format ${directoryFormat}. Nothing in it was changed. Run the release that wrote it and move the data with \`anneal export\` and \`anneal import\`, or give this node an empty directory`
  )
}

/** Says why this release cannot read the directory; null if it can. */
async function formatProblem(directory: string): Promise<string | null> {
  const names = await readdir(directory)
  const texts = await Promise.all(formatFiles.map((name) => readUnlessLost(join(directory, name))))
  const formats = texts.map(parseFormat)
  const other = formats.find((format) => format !== null && format !== directoryFormat)
  if (other !== undefined) return `has format ${other}`
  if (!formats.includes(directoryFormat)) {
    if (names.includes('format')) return 'has an unreadable file "format"'
    if (names.some((name) => databasePattern.test(name))) return 'has the earlier format 1'
  }
  return null
}

/** Writes the format files that are missing or damaged. */
async function mendFormatFiles(directory: string): Promise<void> {
  for (const name of formatFiles) {
    const path = join(directory, name)
    const text = await readUnlessLost(path)
    if (text === formatText(directoryFormat)) continue
    // The file is durable before the database exists. Otherwise a crash could leave a directory that looks like
    // an earlier format.
    const partial = `${path}.part`
    await writeFile(partial, formatText(directoryFormat), { flush: true, mode: 0o600 })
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
