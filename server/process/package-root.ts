import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { assert } from '../../core/assert.ts'

/** The root folder of the package. It is two levels up, both from here and from the bundle in `dist/server`. */
export const packageRoot = join(import.meta.dirname, '..', '..')

export const packageVersion = readVersion(packageRoot)

function readVersion(root: string): string {
  const manifest: unknown = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  assert(typeof manifest === 'object' && manifest !== null && 'version' in manifest, 'a version')
  return String(manifest.version)
}
