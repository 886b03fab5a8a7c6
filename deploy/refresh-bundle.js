// This file is plain JavaScript, so that a node in a checkout does not load the code that strips types.

import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

const root = join(import.meta.dirname, '..')
const sourceFolders = [
  ...['core', 'proto', 'ring', 'storage', 'repair', 'backup'],
  ...['server', 'dashboard', 'cli', 'client', 'deploy']
]
const sourceFile = /\.(tsx?|js|html|css|svg)$/
/** Holds the digest of the sources of the bundle. It is written last, so it marks a complete bundle. */
const digestFile = join(root, 'dist', 'server', 'sources.sha256')

/** Builds the bundle of a checkout, unless it was built from the present sources. Throws if the build fails. */
export function refreshBundle() {
  const digest = digestOfSources()
  if (existsSync(digestFile) && readFileSync(digestFile, 'utf8') === digest) return
  execFileSync(process.execPath, [join(root, 'deploy', 'build.ts')], { stdio: ['ignore', 2, 2] })
  writeFileSync(digestFile, digest)
}

function digestOfSources() {
  const hash = createHash('sha256').update(readFileSync(join(root, 'package.json')))
  for (const path of sourceFolders.flatMap(sourcesIn)) {
    hash.update(path).update(readFileSync(join(root, path)))
  }
  return hash.digest('hex')
}

function sourcesIn(folder) {
  return readdirSync(join(root, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = `${folder}/${entry.name}`
    if (!entry.isDirectory()) return sourceFile.test(path) ? [path] : []
    return /^(\.|dist$|node_modules$)/.test(entry.name) ? [] : sourcesIn(path)
  })
}
