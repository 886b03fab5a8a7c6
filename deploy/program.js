import { cp, mkdir, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import module from 'node:module'
import { join } from 'node:path'

// `node deploy/program.js [arguments]` rebuilds the bundle if a source file has changed, and runs it if there are
// arguments. Without esbuild (`npm ci --omit=dev`) it runs the sources. This file is plain JavaScript so that it starts
// fast, and so that an old Node.js reaches the version check.

const root = join(import.meta.dirname, '..')
const cache = join(root, 'node_modules', '.cache')
const packageFolder = join(cache, 'package')
// The path, time and size of each source file. It is written last, so it marks a complete bundle.
const record = join(packageFolder, 'made-from')
const ingredients = [
  ...[
    'core',
    'ring',
    'storage',
    'proto',
    'repair',
    'backup',
    'server',
    'dashboard',
    'cli',
    'client',
    'bin',
    'deploy'
  ],
  ...['package.json', 'node_modules/.package-lock.json']
]

const canBundle = isInstalled('esbuild')
if (canBundle) await bundleIfChanged()
const args = process.argv.slice(2)
if (args.length > 0) {
  const program = join(canBundle ? packageFolder : root, 'bin', 'anneal.js')
  // Child processes inherit the cache through the environment.
  process.env.NODE_COMPILE_CACHE ??= join(cache, 'compiled')
  module.enableCompileCache?.()
  process.argv = [process.execPath, program, ...args]
  await import(program)
}

function isInstalled(library) {
  try {
    module.createRequire(import.meta.url).resolve(library)
    return true
  } catch {
    return false
  }
}

async function bundleIfChanged() {
  const now = await describeIngredients()
  if ((await readFile(record, 'utf8').catch(() => null)) === now) return
  const { bundleServer } = await import('./bundle.ts')
  await rm(packageFolder, { recursive: true, force: true })
  await mkdir(packageFolder, { recursive: true })
  for (const name of ['bin', 'package.json']) {
    await cp(join(root, name), join(packageFolder, name), { recursive: true })
  }
  await bundleServer(packageFolder)
  await writeFile(record, now)
}

async function describeIngredients() {
  const files = await Promise.all(ingredients.map((name) => filesIn(join(root, name))))
  const describe = async (path) => {
    const { mtimeMs, size } = await stat(path)
    return `${path} ${mtimeMs} ${size}\n`
  }
  return (await Promise.all(files.flat().sort().map(describe))).join('')
}

async function filesIn(path) {
  if (!(await stat(path)).isDirectory()) return [path]
  const entries = await readdir(path, { recursive: true, withFileTypes: true })
  return entries
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
}
