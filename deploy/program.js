import { cp, mkdir, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import module from 'node:module'
import { join } from 'node:path'

// `node deploy/program.js [arguments]` runs `anneal` from a checkout as it is published, which starts in half the time that
// the sources take. It is bundled first where anything that it is made of has changed; without arguments that is all.
// Where the bundler is not installed (`npm ci --omit=dev`) the sources run. Plain JavaScript, as stripping types from this
// file would take longer than what it does. An old Node.js reads it as well, and `bin/anneal.js` tells it what is needed.

const root = join(import.meta.dirname, '..')
const cache = join(root, 'node_modules', '.cache')
const packageFolder = join(cache, 'package')
// What the package was made from: the path, time and size of each file. Written last, so that it stands for a whole package.
const record = join(packageFolder, 'made-from')
const ingredients = [
  ...[
    'core',
    'ring',
    'storage',
    'proto',
    'repair',
    'server',
    'dashboard',
    'bench',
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
  // In the environment too, for the processes that the program starts.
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
