import { execFile, spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { cp, mkdir, mkdtemp, readFile, rename, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'

export interface Release {
  readonly name: string
  readonly commit: string
}

export const previousRelease: Release = { name: 'release 0.1.0', commit: '2883e11' }

/** The last commit of each protocol version from which a cluster can be upgraded. */
export const olderReleases = [previousRelease, { name: 'protocol version 4', commit: '7b4ec3b' }]

export const repository = join(import.meta.dirname, '../..')
const run = promisify(execFile)

/** Returns the reason to skip a test if the clone lacks the release's commit, and false otherwise. */
export function lacksRelease({ name, commit }: Release): string | false {
  const { status } = spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: repository })
  return status !== 0 && `SKIPPED: this clone lacks ${name}; run git fetch --unshallow`
}

/** Builds a release from its source, unless it is cached, and resolves with the path of its `anneal.js`. */
export async function programOf({ commit }: Release): Promise<string> {
  const cache = join(repository, 'node_modules', '.cache', 'releases', commit)
  const program = join(cache, 'package', 'bin', 'anneal.js')
  if (existsSync(program)) return program
  // Test files run in parallel, so each builds in a folder of its own and publishes it by a rename.
  const build = `${cache}-${process.pid}`
  const work = await mkdtemp(join(tmpdir(), 'anneal-release-'))
  try {
    const source = join(work, 'source')
    await mkdir(source)
    await mkdir(build, { recursive: true })
    await run('git', ['archive', '-o', join(work, 'source.tar'), commit], {
      cwd: repository
    })
    await run('tar', ['xf', join(work, 'source.tar'), '-C', source])
    await symlink(await libraries(source, build), join(source, 'node_modules'))
    await bundle(source, join(build, 'package'))
    await rename(build, cache).catch((error: unknown) => {
      if (!existsSync(program)) throw error
    })
  } finally {
    for (const folder of [work, build]) await rm(folder, { recursive: true, force: true })
  }
  return program
}

/** Returns the `node_modules` for a release, and installs it if the lock file has changed since. */
async function libraries(source: string, build: string): Promise<string> {
  const [then, now] = await Promise.all([source, repository].map(lockedPackages))
  if (then === now) return join(repository, 'node_modules')
  for (const name of ['package.json', 'package-lock.json']) {
    await cp(join(source, name), join(build, name))
  }
  // `npm run --silent` passes its log level on, which would hide the reason for a failure.
  const flags = ['--ignore-scripts', '--no-audit', '--loglevel=error', '--prefix', build]
  await run('npm', ['ci', ...flags], { cwd: build })
  return join(build, 'node_modules')
}

/** Returns the locked dependencies, without the project itself. */
async function lockedPackages(folder: string): Promise<string> {
  const lock = JSON.parse(await readFile(join(folder, 'package-lock.json'), 'utf8')) as {
    packages: Record<string, unknown>
  }
  return JSON.stringify({ ...lock.packages, '': null })
}

async function bundle(source: string, target: string): Promise<void> {
  for (const name of ['bin', 'package.json']) {
    await cp(join(source, name), join(target, name), { recursive: true })
  }
  const script = `import { bundleServer } from './deploy/bundle.ts'; await bundleServer(process.argv[1])`
  await run(process.execPath, ['--input-type=module', '-e', script, target], { cwd: source })
}
