import { cp, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { bundleServer } from '../../../../deploy/bundle.ts'
import { type Edit, mutatedFiles } from '../../../simulator/mutants/mutant.ts'

const root = join(import.meta.dirname, '../../../..')

/** Bundles the server into a directory, with these edits of its sources, and resolves with the path of the program. */
export async function bundleWith(edits: readonly Edit[], directory: string): Promise<string> {
  const folder = join(directory, 'anneal')
  const files = mutatedFiles({ name: 'control of the fault suite', edits })
  for (const name of ['bin', 'package.json'])
    await cp(join(root, name), join(folder, name), { recursive: true })
  await symlink(join(root, 'node_modules'), join(folder, 'node_modules'))
  const load = ({ path }: { path: string }) => {
    const contents = files.get(pathToFileURL(path).href)
    return contents === undefined ? null : ({ contents, loader: 'ts' } as const)
  }
  await bundleServer(folder, [
    { name: 'edits', setup: (build) => build.onLoad({ filter: /\.ts$/ }, load) }
  ])
  return join(folder, 'bin', 'anneal.js')
}
