import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'

const markIn = (data: string) => join(data, 'opening')

/**
 * Leaves a file in the data directory that is there while the database is opened, and for a while after. LevelDB ends the
 * whole process where damaged files bring it to what it takes for impossible; so only the next process can say, and do,
 * something about it. Answers how many processes in a row have left it behind.
 *
 * It is a hint: where the file cannot be written nothing follows.
 */
export async function leaveOpeningMark(data: string): Promise<number> {
  const file = markIn(data)
  const left = await readFile(file, 'utf8').catch(() => null)
  const times = left === null ? 0 : (Number(left) || 0) + 1
  await writeFile(file, String(times)).catch(() => {})
  return times
}

/** The database has been opened well, or the process has said why not. */
export function removeOpeningMark(data: string): Promise<void> {
  return rm(markIn(data), { force: true }).catch(() => {})
}
