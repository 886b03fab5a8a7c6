/** Lays out the server as it is installed. The npm package, the archive and the image all contain this tree. */

import { existsSync } from 'node:fs'
import { cp, mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { showJson } from '../../cli/common/terminal.ts'
import { bundleServer, external } from '../bundle.ts'
import { readManifest, root } from './manifest.ts'
import { thirdPartyLicences } from './third-parties.ts'

const unusedFile = /\.(map|d\.[cm]?ts)$|\/classic-level\/deps$/

/** Writes the server's package with the libraries that it needs, so that installing it downloads nothing. */
export async function writePackage(folder: string): Promise<void> {
  await bundleServer(folder)
  await copyAll(root, folder, ['bin', 'LICENSE', 'README.md', 'CHANGELOG.md'])
  await writeFile(join(folder, 'THIRD-PARTY-LICENSES'), thirdPartyLicences())
  const needed = new Set(external)
  const dependencies: Record<string, string> = {}
  for (const name of needed) {
    const source = join(root, 'node_modules', name)
    const filter = (path: string) => !unusedFile.test(path)
    await cp(source, join(folder, 'node_modules', name), { recursive: true, filter })
    const manifest = readManifest(source)
    dependencies[name] = manifest.version
    for (const further of Object.keys(manifest.dependencies ?? {})) needed.add(further)
  }
  const { scripts, workspaces, files, devDependencies, allowScripts, ...kept } = readManifest(root)
  await writeFile(
    join(folder, 'package.json'),
    showJson({ ...kept, dependencies, bundleDependencies: [...needed] })
  )
}

/** Writes the compiled client's package with its libraries, which `npm pack` cannot bundle from a workspace. */
export async function writeClientPackage(folder: string): Promise<void> {
  const client = join(root, 'client')
  await copyAll(client, folder, ['dist', 'LICENSE', 'README.md'])
  const { scripts, ...kept } = readManifest(client)
  const bundleDependencies = Object.keys(kept.dependencies ?? {})
  await copyAll(join(root, 'node_modules'), join(folder, 'node_modules'), bundleDependencies)
  await writeFile(join(folder, 'package.json'), showJson({ ...kept, bundleDependencies }))
}

async function copyAll(from: string, to: string, names: readonly string[]): Promise<void> {
  for (const name of names) await cp(join(from, name), join(to, name), { recursive: true })
}

/** Writes the content of the Linux archive: the package, the pinned Node.js, and the command that joins them. */
export async function writeStandalone(folder: string): Promise<void> {
  const node = join(root, 'node_modules/node/node_modules', `node-linux-${process.arch}`)
  if (!existsSync(node)) {
    throw new Error(`the pinned Node.js is not in ${node}; run \`npm ci\` on Linux`)
  }
  const server = join(folder, 'lib/node_modules/anneal')
  await writePackage(server)
  await mkdir(join(folder, 'bin'))
  const copies = {
    'bin/anneal': join(root, 'deploy/release/anneal.sh'),
    'lib/node': join(node, 'bin/node'),
    'admin.sh': join(root, 'deploy/admin.sh'),
    'anneal.service': join(root, 'deploy/systemd/anneal.service'),
    LICENSE: join(root, 'LICENSE'),
    'NODE-LICENSE': join(node, 'LICENSE'),
    'THIRD-PARTY-LICENSES': join(server, 'THIRD-PARTY-LICENSES'),
    'INSTALL.md': join(root, 'docs/how-to/install.md')
  }
  for (const [name, source] of Object.entries(copies)) await cp(source, join(folder, name))
  await copyAll(root, folder, ['deploy/prometheus/rules', 'deploy/grafana/dashboards'])
}

// The Dockerfile runs this file: node installed-tree.ts FOLDER
if (import.meta.main) await writeStandalone(process.argv[2] ?? 'anneal')
