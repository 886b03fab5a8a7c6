import { randomUUID } from 'node:crypto'
import { mkdir, readdir, rename, rm, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { decode, encode, type SourceMapSegment } from '@jridgewell/sourcemap-codec'
import { build, type OutputFile, type Plugin } from 'esbuild'
import { root } from './release/manifest.ts'

const programs = [
  'cli/main.ts',
  'storage/leveldb/salvage/salvage-process.ts',
  'storage/leveldb/scan-worker.ts',
  'server/redis/scripts/script-worker.ts'
]
/** esbuild does not know the target in tsconfig.json, and has its own. */
const logging = { logLevel: 'warning', logOverride: { 'tsconfig.json': 'silent' } } as const

/**
 * classic-level has a native module, and must share the classes of abstract-level with the bundle.
 * wasmoon-lua5.1 loads its WebAssembly from its own folder.
 * The Redis client is large, and only `anneal import` loads it.
 */
export const external = ['classic-level', 'abstract-level', 'wasmoon-lua5.1', '@redis/client']
// CommonJS libraries load the modules of Node.js with `require`.
const requireShim = [
  "import { createRequire as requireFrom } from 'node:module'",
  'const require = requireFrom(import.meta.url)'
].join('\n')

/** Bundles the server's programs with their libraries into `dist/server` of a package. */
export async function bundleServer(packageFolder: string, plugins: Plugin[] = []): Promise<void> {
  const server = join(packageFolder, 'dist', 'server')
  await bundlePage(join(server, 'page'))
  const { outputFiles } = await build({
    absWorkingDir: root,
    entryPoints: programs,
    // All programs share one folder, so that each finds the others beside itself.
    entryNames: '[name]',
    // The source maps name the sources relative to this folder, wherever the package is written.
    outdir: 'dist/server',
    write: false,
    sourcemap: true,
    sourcesContent: false,
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'node',
    target: 'node26',
    external,
    plugins,
    banner: { js: requireShim },
    legalComments: 'linked',
    ...logging
  })
  for (const file of outputFiles) {
    if (file.path.endsWith('.map')) file.contents = Buffer.from(withLinesOnly(file.text))
  }
  await replaceFiles(server, outputFiles)
}

/**
 * Reduces a source map to the first position of each line of our own sources. Node.js decodes a whole map for the first
 * stack trace, and keeps the result, which every full garbage collection must then visit. With all columns and libraries,
 * that takes 50 MB of the heap instead of 7. A frame in a library names its line in the bundle.
 */
function withLinesOnly(text: string): string {
  const map = JSON.parse(text)
  let wasLibrary = false
  const lines = decode(map.mappings).map((segments): SourceMapSegment[] => {
    const [column = 0, source] = segments[0] ?? []
    if (source === undefined) return []
    const isLibrary = map.sources[source].includes('node_modules/')
    const isFirstOfLibrary = isLibrary && !wasLibrary
    wasLibrary = isLibrary
    // A segment without a source ends the mapping of the line before it.
    if (isLibrary) return isFirstOfLibrary ? [[column]] : []
    return segments.filter(([, , line], i) => line !== segments[i - 1]?.[2])
  })
  return JSON.stringify({ ...map, mappings: encode(lines) })
}

/** Bundles the dashboard's page for the browser. `dashboard/routes.ts` serves the files of the folder. */
async function bundlePage(folder: string): Promise<void> {
  const { outputFiles } = await build({
    absWorkingDir: join(root, 'dashboard', 'page'),
    entryPoints: {
      index: 'index.html',
      icon: 'icon.svg',
      main: 'main.tsx',
      style: 'style.css',
      uplot: 'uplot/dist/uPlot.min.css'
    },
    loader: { '.html': 'copy', '.svg': 'copy' },
    outdir: folder,
    write: false,
    bundle: true,
    format: 'esm',
    ...logging
  })
  await replaceFiles(folder, outputFiles)
}

/** Replaces the files of a folder one by one, because several nodes of a checkout may build and start at the same time. */
async function replaceFiles(folder: string, files: readonly OutputFile[]): Promise<void> {
  await mkdir(folder, { recursive: true })
  const names = files.map(({ path }) => basename(path))
  for (const { path, contents } of files) {
    const temporary = join(folder, '..', randomUUID())
    await writeFile(temporary, contents)
    await rename(temporary, join(folder, basename(path)))
  }
  for (const name of await readdir(folder)) {
    const isOutdated = name.includes('.js') && !names.includes(name)
    if (isOutdated) await rm(join(folder, name), { force: true })
  }
}
