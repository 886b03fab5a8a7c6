import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'

/** Adds up the sizes of all files below a directory, which may be in use. */
export function bytesIn(directory: string): number {
  const sizeOf = (path: string) => statSync(join(directory, path), { throwIfNoEntry: false })?.size
  const paths = readdirSync(directory, { recursive: true, encoding: 'utf8' })
  return paths.reduce((sum, path) => sum + (sizeOf(path) ?? 0), 0)
}
