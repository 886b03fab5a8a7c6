import { readdirSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { run } from 'node:test'
import { ProgressReport } from './house/progress-report.ts'
import { buildProgram } from './processes/harness/program.ts'

/**
 * `node test/run.ts fast|slow|all`: runs the selected test files. `npm test` runs the fast
 * files; slow files are named `*.slow.test.ts`.
 */

const root = join(import.meta.dirname, '..')
const cache = join(root, 'node_modules/.cache')
const testTimeoutMs = 600_000

const isSlow = (file: string) => file.endsWith('.slow.test.ts')
const selections: Readonly<Record<string, (file: string) => boolean>> = {
  fast: (file) => !isSlow(file),
  slow: isSlow,
  all: () => true
}

const [selection = ''] = process.argv.slice(2)
const isSelected = selections[selection]
if (isSelected === undefined) {
  console.error(
    `unknown test selection "${selection}"; use one of: ${Object.keys(selections).join(', ')}`
  )
  process.exit(2)
}

const files = readdirSync(join(root, 'test'), { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.test.ts') && isSelected(file))
  .map((file) => join('test', file))
  .sort()

buildProgram()
const events = run({
  files,
  cwd: root,
  // One extra process, because some tests wait for a disk or a timer.
  concurrency: availableParallelism() + 1,
  timeout: testTimeoutMs,
  execArgv: ['--import', join(root, 'test/house/untracked-promises.ts')],
  env: {
    ...process.env,
    NODE_COMPILE_CACHE: join(cache, 'compiled')
  }
})
// An aborted run must fail.
process.exitCode = 1
const report = new ProgressReport(files.length, {
  forbidsSkips: 'TEST_FORBID_SKIPS' in process.env
})
for await (const event of events) process.stdout.write(report.add(event))
process.exitCode = report.isSuccess ? 0 : 1
