import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'

/**
 * Decides which test files share a process. A new process loads up to 1,400 modules and runs them unoptimized at first,
 * which costs more than the tests of most files.
 */

/** Larger groups would leave a core idle at the end of a run. */
const simulatedFilesMax = 8
const otherFilesMax = 32

/** A file gets a process of its own if it, or a file of `test/` that it imports, matches one of these. */
const needsOfOwnProcess: readonly RegExp[] = [
  // A hook outside a suite would apply to the tests of all files.
  /^(before|after|beforeEach|afterEach)\(/m,
  // These change or measure the whole process.
  /\bprocess\.(chdir|cpuUsage|env\b.* = |exitCode|getActiveResourcesInfo|memoryUsage|on\(|once\()/,
  /from 'node:(diagnostics_channel|v8)'/,
  // A test of real nodes mostly waits, and other files should run meanwhile.
  /\bclass ServerProcess\b/
]

/** Matches a statement that loads a file by a relative path, and captures the path. */
const localImport = /^(?:import (?!type )|export [{*])[^']*'(\.[^']*)'$/gm

/**
 * Divides the files into groups that each run in one process. The groups of several files come first, because they take
 * longest. All paths are absolute.
 */
export function groupTestFiles(files: readonly string[]): string[][] {
  const kinds = Map.groupBy(files, kindOf)
  return [
    ...divide(kinds.get('simulated') ?? [], simulatedFilesMax),
    ...divide(kinds.get('other') ?? [], otherFilesMax),
    ...divide(kinds.get('alone') ?? [], 1)
  ]
}

/**
 * Writes a module to `path` that runs the tests of all the files, one at a time. No test begins before all files are
 * loaded. A file that cannot be loaded becomes a failed test.
 */
export function writeGroupModule(path: string, files: readonly string[]): void {
  const urls = files.map((file) => pathToFileURL(file))
  const source = `import { before, test } from 'node:test'
const loaded = Promise.withResolvers()
before(() => loaded.promise)
for (const url of ${JSON.stringify(urls)}) {
  await import(url).catch((error) => void test('loads ' + url, () => Promise.reject(error)))
}
loaded.resolve()
`
  writeFileSync(path, source)
}

function kindOf(file: string): 'simulated' | 'other' | 'alone' {
  if (file.endsWith('.long.test.ts')) return 'alone'
  const sources = sourcesOf(file)
  const has = (pattern: RegExp) => sources.some((source) => pattern.test(source))
  if (needsOfOwnProcess.some(has)) return 'alone'
  if (has(/\bclass SimCluster\b/)) return 'simulated'
  return file.endsWith('.slow.test.ts') ? 'alone' : 'other'
}

/** Returns the text of a file, and of all files of `test/` that it loads. */
function sourcesOf(file: string): string[] {
  const tests = join(import.meta.dirname, '../')
  const paths = new Set([file])
  const sources: string[] = []
  for (const path of paths) {
    const source = readFileSync(path, 'utf8')
    sources.push(source)
    for (const [, name = ''] of source.matchAll(localImport)) {
      const imported = join(dirname(path), name)
      if (imported.startsWith(tests) && existsSync(imported)) paths.add(imported)
    }
  }
  return sources
}

/** Divides the files into the fewest groups of similar size. Neighbours stay together, since they load the same modules. */
function divide(files: readonly string[], sizeMax: number): string[][] {
  const count = Math.ceil(files.length / sizeMax)
  const startOf = (group: number) => Math.floor((group * files.length) / count)
  return Array.from({ length: count }, (_, group) =>
    files.slice(startOf(group), startOf(group + 1))
  )
}
