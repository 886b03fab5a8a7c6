import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { availableParallelism, tmpdir, totalmem } from 'node:os'
import { join, relative, resolve, sep } from 'node:path'
import { run } from 'node:test'
import { ProgressReport } from './house/progress-report.ts'
import { groupTestFiles, writeGroupModule } from './house/shared-processes.ts'
import { concurrencyFor, TestProcesses } from './house/test-processes.ts'
import { buildProgram } from './processes/harness/program.ts'

const usage = `npm test [-- SELECTION | FILE_OR_FOLDER...]

  fast   The files that are neither slow nor long. This is the default.
  slow   The files named *.slow.test.ts, which .ci/run runs.
  long   The files named *.long.test.ts, which only .ci/full runs.
  all    All three.`

const root = join(import.meta.dirname, '..')
const cache = join(root, 'node_modules/.cache')
const testTimeoutMs = 600_000
const usageCode = 2

const testFiles = readdirSync(join(root, 'test'), { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.test.ts'))
  .map((file) => join('test', file))
  .sort()

/** Whether an argument selects a file, as the name of its selection, or as its path or one of its folders. */
function selects(argument: string, file: string): boolean {
  const selection = /\.(slow|long)\.test\.ts$/.exec(file)?.[1] ?? 'fast'
  if (argument === 'all' || argument === selection) return true
  const path = relative(root, resolve(root, argument))
  return file === path || file.startsWith(`${path}${sep}`)
}

const wanted = process.argv.length > 2 ? process.argv.slice(2) : ['fast']
const unknown = wanted.find((argument) => !testFiles.some((file) => selects(argument, file)))
if (unknown !== undefined) {
  console.error(`"${unknown}" selects no test file.\n\n${usage}`)
  process.exit(usageCode)
}
const files = testFiles.filter((file) => wanted.some((argument) => selects(argument, file)))

const groupModules = mkdtempSync(join(tmpdir(), 'anneal-tests-'))
process.on('exit', () => rmSync(groupModules, { recursive: true, force: true }))
/** The module that each process runs, and its title in the report. */
const titles = new Map<string, string>()
for (const group of groupTestFiles(files.map((file) => join(root, file)))) {
  const [first = '', ...others] = group
  if (others.length === 0) {
    titles.set(first, relative(root, first))
    continue
  }
  const path = join(groupModules, `${titles.size}.mjs`)
  writeGroupModule(path, group)
  titles.set(path, `${relative(root, first)} and ${others.length} more`)
}

buildProgram()
// A test that waits too long should reach its own timeout first, which is up to 30 minutes in a long file.
const hasLongFile = files.some((file) => selects('long', file))
const processes = new TestProcesses((hasLongFile ? 1_800_000 : testTimeoutMs) + 60_000)
const events = run({
  files: [...titles.keys()],
  cwd: root,
  concurrency: concurrencyFor({
    cores: availableParallelism(),
    totalBytes: totalmem(),
    constrainedBytes: process.constrainedMemory()
  }),
  timeout: testTimeoutMs,
  env: {
    ...process.env,
    NODE_COMPILE_CACHE: join(cache, 'compiled')
  }
})
// An aborted run must fail.
process.exitCode = 1
const report = new ProgressReport(titles.size, processes, {
  forbidsSkips: 'TEST_FORBID_SKIPS' in process.env,
  titles
})
for await (const event of events) process.stdout.write(report.add(event))
process.exitCode = report.isSuccess ? 0 : 1
