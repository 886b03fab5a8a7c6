/** Describes the code of others that a release contains: its licences and its bill of materials. */

import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { showJson } from '../../cli/common/terminal.ts'
import { nodeVersion, readManifest, root } from './manifest.ts'

/** The native module of classic-level contains LevelDB and Snappy. wasmoon-lua5.1 contains Lua, but not its licence. */
const nativeLicences = {
  Lua: 'deploy/release/LUA-LICENSE',
  LevelDB: 'node_modules/classic-level/deps/leveldb/leveldb-1.20/LICENSE',
  Snappy: 'node_modules/classic-level/deps/snappy/snappy/COPYING'
}

/** Returns the licence texts of all packages that the server depends on. */
export function thirdPartyLicences(): string {
  const lock = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8'))
  const packages = Object.entries<{ dev?: true; link?: true }>(lock.packages)
    .filter(([path, { dev, link }]) => path.startsWith('node_modules/') && !dev && !link)
    .map(([path]) => join(root, path))
    .filter((folder) => existsSync(folder))
  const native = Object.entries(nativeLicences).map(
    ([name, path]) => `${name}\n\n${readFileSync(join(root, path), 'utf8')}`
  )
  return [...packages.map(licenceOf), ...native].join(`\n${'='.repeat(80)}\n`)
}

function licenceOf(folder: string): string {
  const { name, version, license } = readManifest(folder)
  const texts = readdirSync(folder, { withFileTypes: true })
    .filter((entry) => entry.isFile() && /licen[cs]e|copying|notice/i.test(entry.name))
    .map((entry) => readFileSync(join(folder, entry.name), 'utf8'))
  return [`${name} ${version} (${license})`, ...texts].join('\n\n')
}

/** Returns a CycloneDX document with the packages of the lock file that the server depends on, and Node.js. */
export function billOfMaterials(): string {
  const command = 'sbom --sbom-format cyclonedx --omit dev --package-lock-only --workspaces=false'
  const options = { cwd: root, encoding: 'utf8', maxBuffer: 2 ** 26 } as const
  const bill = JSON.parse(execFileSync('npm', command.split(' '), options))
  // npm names the subject after the folder of the checkout.
  bill.metadata.component.name = readManifest(root).name
  bill.components.push({
    'bom-ref': `node@${nodeVersion}`,
    type: 'platform',
    name: 'node',
    version: nodeVersion,
    purl: `pkg:generic/node@${nodeVersion}`,
    cpe: `cpe:2.3:a:nodejs:node.js:${nodeVersion}:*:*:*:*:*:*:*`,
    licenses: [{ license: { id: 'MIT' } }]
  })
  return showJson(bill)
}
