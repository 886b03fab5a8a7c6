import assert from 'node:assert/strict'
import { cp, readFile, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import type { Plugin } from 'esbuild'
import { latestFeatureLevel } from '../../../core/feature-level.ts'
import { bundleServer } from '../../../deploy/bundle.ts'
import { root } from '../../../deploy/release/manifest.ts'
import { directoryFormat } from '../../../server/process/directory-format.ts'

export const nextFeatureLevel = latestFeatureLevel + 1

/**
 * Each node writes a record of the new kind `note` once the level has risen, and logs the notes that it learns of. With
 * `EARLY_NOTE` in its environment, it breaks the rule and writes one at its start.
 */
const notes = `
  const notes = cluster.table.register({ name: 'note', recordsMax: 100, encode: (n) => Uint8Array.of(n), decode: ([n]) => n, merge: Math.max })
  notes.onChange(() => log.info({}, 'notes: ' + [...notes].map(([key]) => key).join()))
  cluster.featureLevels.onChange(() => {
    if (cluster.featureLevel === ${nextFeatureLevel}) notes.put(self.id, 1)
  })
  if (ports.environment.EARLY_NOTE && cluster.id !== null) notes.put('early', 1)
`

const patches = [
  [
    'core/feature-level.ts',
    `latestFeatureLevel = ${latestFeatureLevel}`,
    `latestFeatureLevel = ${nextFeatureLevel}`
  ],
  [
    'server/process/directory-format.ts',
    /directoryFormat = \d+(.+)lastReleaseFormat = \d+/s,
    `directoryFormat = ${directoryFormat + 1}$1lastReleaseFormat = ${directoryFormat}`
  ],
  ['server/node/open-network.ts', 'cluster.standing.load(store)', `$&${notes}`]
] as const

const patch: Plugin = {
  name: 'next-release',
  setup(build) {
    for (const [file, find, replacement] of patches) {
      build.onLoad({ filter: RegExp(`${file}$`) }, async ({ path }) => {
        const source = await readFile(path, 'utf8')
        const contents = source.replace(find, replacement)
        assert.notEqual(contents, source, `${file} no longer contains ${find}`)
        return { contents, loader: 'ts' }
      })
    }
  }
}

/** Builds this checkout with a further feature level, a further format and a new kind of record in an empty folder. Returns the program's path. */
export async function buildNextRelease(folder: string): Promise<string> {
  for (const file of ['package.json', 'bin/anneal.js'])
    await cp(join(root, file), join(folder, file))
  await symlink(join(root, 'node_modules'), join(folder, 'node_modules'))
  await bundleServer(folder, [patch])
  return join(folder, 'bin/anneal.js')
}
