import { cp, mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { build } from 'esbuild'

const root = join(import.meta.dirname, '..')
const programs = [
  'cli/main.ts',
  'storage/leveldb/salvage/salvage-process.ts',
  'bench/generator/generator-process.ts'
]
/** Whoever is bundled too must share the classes of the database with it, which brings a native part of its own. */
const separate = ['classic-level', 'abstract-level']
// Libraries that are no ES modules ask for those of Node.js in the old way.
const oldWay = [
  "import { createRequire as requireFrom } from 'node:module'",
  'const require = requireFrom(import.meta.url)'
].join('\n')

/**
 * Puts the programs of the server into `dist/server` of a package, each bundled with the libraries that it uses. As modules
 * they are 1,800 files, and loading those takes more time than everything else that a node does until it serves.
 */
export async function bundleServer(packageFolder: string): Promise<void> {
  const server = join(packageFolder, 'dist', 'server')
  await rm(server, { recursive: true, force: true })
  await mkdir(server, { recursive: true })
  await cp(join(root, 'dashboard', 'page'), join(server, 'page'), { recursive: true })
  await build({
    absWorkingDir: root,
    entryPoints: programs,
    // All in one folder, so that a program finds the others whatever file it ended up in.
    entryNames: '[name]',
    outdir: server,
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'node',
    target: 'node22.18',
    external: separate,
    inject: ['deploy/node-globals.ts'],
    banner: { js: oldWay },
    // With one letter beyond ASCII, and there are some in names of authors, V8 takes two bytes for each of a file.
    charset: 'ascii',
    legalComments: 'linked',
    logLevel: 'warning'
  })
}
