import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { assert } from '../../core/assert.ts'

/** The root folder of the package. It is two levels up, both from here and from the bundle in `dist/server`. */
export const packageRoot = join(import.meta.dirname, '..', '..')

/** How a user calls this program. Only a checkout may say `npx`, which elsewhere would download a stranger's package. */
export const commandName = /node_modules[/\\]anneal$/.test(packageRoot) ? 'anneal' : 'npx anneal'

const manifest: unknown = JSON.parse(readFileSync(join(packageRoot, 'package.json'), 'utf8'))
assert(
  typeof manifest === 'object' && manifest !== null && 'version' in manifest,
  'package.json has a version'
)
export const packageVersion = String(manifest.version)
