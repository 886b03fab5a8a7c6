import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { pathToFileURL } from 'node:url'

const directory = mkdtempSync(join(tmpdir(), 'anneal-report-'))
after(() => rmSync(directory, { recursive: true, force: true }))

const reporter = pathToFileURL(join(import.meta.dirname, 'progress-report.ts'))
const watcher = pathToFileURL(join(import.meta.dirname, 'test-processes.ts'))
const runner = join(directory, 'run.mjs')
writeFileSync(
  runner,
  `import { writeFileSync } from 'node:fs'
import { run } from 'node:test'
import { ProgressReport } from '${reporter}'
import { TestProcesses } from '${watcher}'
const files = process.argv.slice(2)
const processes = new TestProcesses(files.includes('hangs.test.mjs') ? 1000 : 600_000)
const forbidsSkips = files.includes('strict.test.mjs')
const report = new ProgressReport(files.length, processes, { forbidsSkips })
const events = run({ files, concurrency: files.includes('waits.test.mjs') ? 2 : 1 })
events.on('test:complete', ({ name }) => name === 'crash.test.mjs' && writeFileSync('reported', ''))
for await (const event of events) process.stdout.write(report.add(event))
console.log(report.isSuccess ? 'success' : 'failure')
`
)

/** Runs test files with these contents and returns the report and the verdict. */
function report(texts: Readonly<Record<string, string>>): { lines: string[]; isSuccess: boolean } {
  const paths = Object.entries(texts).map(([name, text]) => {
    writeFileSync(join(directory, name), `import { describe, test } from 'node:test'\n${text}\n`)
    return name
  })
  // A nested test runner would run no tests.
  const { NODE_TEST_CONTEXT: _outer, ...env } = process.env
  const args = [runner, ...paths]
  const { stdout } = spawnSync(process.execPath, args, { cwd: directory, env, encoding: 'utf8' })
  const lines = stdout.trimEnd().split('\n')
  return { lines, isSuccess: lines.pop() === 'success' }
}

test('each file gets a numbered line, and the totals come last', () => {
  const { lines, isSuccess } = report({
    'one.test.mjs': "test('a', () => {})\ntest('b', () => {})",
    'two.test.mjs': "describe('all', () => test('c', () => {}))"
  })
  assert.match(lines[0] ?? '', /^✔ 1\/2 one\.test\.mjs: 2 passed, [\d.]+ s$/)
  assert.match(lines[1] ?? '', /^✔ 2\/2 two\.test\.mjs: 1 passed, [\d.]+ s$/)
  const totals = lines.slice(2, -1)
  assert.deepEqual(totals, [
    ...['ℹ tests 3', 'ℹ suites 1', 'ℹ pass 3', 'ℹ fail 0', 'ℹ cancelled 0'],
    ...['ℹ skipped 0', 'ℹ todo 0']
  ])
  assert.match(lines.at(-1) ?? '', /^ℹ duration_ms /)
  assert.ok(isSuccess)
})

test('a failed test is reported at once with its error, and named again before the totals', () => {
  const { lines, isSuccess } = report({
    'bad.test.mjs': "describe('all', () => test('c', () => { throw new Error('broken') }))",
    'good.test.mjs': "test('a', () => {})"
  })
  const place = '✖ c (bad.test.mjs:2:23)'
  assert.equal(lines[0], place)
  assert.match(lines[1] ?? '', /Error: broken/)
  const fileEnded = lines.findIndex((line) => line.startsWith('✖ 1/2 bad.test.mjs: 0 passed'))
  const listed = lines.lastIndexOf(place)
  assert.ok(0 < fileEnded && fileEnded < listed && listed < lines.indexOf('ℹ tests 2'))
  assert.equal(lines.filter((line) => line === place).length, 2)
  assert.equal(isSuccess, false)
})

test('a file whose process ends early is a failure that names the exit code', () => {
  const { lines, isSuccess } = report({ 'exit.test.mjs': 'process.exit(3)' })
  assert.match(lines[0] ?? '', /^✖ exit\.test\.mjs /)
  assert.ok(lines.some((line) => line.includes('exitCode: 3')))
  assert.equal(isSuccess, false)
})

test('the stderr of a crashed process is under its failure, also while an earlier one runs', () => {
  const { lines } = report({
    // It ends when the runner has reported the crash.
    'waits.test.mjs': `import { existsSync } from 'node:fs'
while (!existsSync('reported')) await new Promise((resolve) => setTimeout(resolve, 10))`,
    'crash.test.mjs': "console.error('last words')\nprocess.kill(process.pid, 'SIGKILL')"
  })
  assert.match(lines.join('\n'), /^✖ crash\.test\.mjs .*^ {4}last words\n✖ 1\/2 crash/ms)
  assert.equal(lines.filter((line) => line.includes('last words')).length, 1)
})

test('a crash is reported although a test of the process has failed before it', () => {
  const { lines } = report({
    'both.test.mjs': `test('a', () => { throw new Error('broken') })
process.on('exit', () => process.kill(process.pid, 'SIGKILL'))`
  })
  assert.match(lines.join('\n'), /^✖ both\.test\.mjs .*signal: 'SIGKILL'/ms)
})

test('a process that spins or does not exit is killed, and fails', () => {
  for (const hang of ['while (performance.now() < 20_000);', 'setTimeout(() => {}, 20_000)']) {
    const text = `test('a', () => { ${hang} })`
    const { lines, isSuccess } = report({ 'hangs.test.mjs': text })
    assert.match(lines.join('\n'), /^✖ hangs\.test\.mjs .*^ {4}The runner killed this process/ms)
    assert.equal(isSuccess, false)
  }
})

test('the diagnostics of a test are printed only if its process fails or is the only one', () => {
  const noting = (note: string) => `test('a', (t) => t.diagnostic('note ${note}'))`
  const notesOf = (texts: Record<string, string>) =>
    report(texts).lines.filter((line) => line.startsWith('ℹ note'))
  const good = { 'good.test.mjs': noting('good') }
  const bad = { 'bad.test.mjs': `${noting('bad')}\nprocess.exitCode = 1` }
  assert.deepEqual(notesOf({ ...bad, ...good }), ['ℹ note bad'])
  assert.deepEqual(notesOf(good), ['ℹ note good'])
})

test('a skipped test or suite fails a run that forbids skips, and is named with its reason', () => {
  for (const kind of ['test', 'describe']) {
    const text = `test('a', () => {})\n${kind}('b', { skip: 'no browser' }, () => {})`
    const { lines, isSuccess } = report({ 'strict.test.mjs': text })
    assert.ok(lines.includes('✖ b was skipped: no browser'), lines.join('\n'))
    assert.equal(isSuccess, false)
    assert.equal(report({ 'lenient.test.mjs': text }).isSuccess, true)
  }
})

for (const [what, texts] of [
  ['no file', {}],
  ['nothing but skipped tests', { 'skipped.test.mjs': "test('later', { skip: true }, () => {})" }]
] as const) {
  test(`a run with ${what} is no success`, () => {
    const { lines, isSuccess } = report(texts)
    assert.ok(lines.includes('No test ran, so nothing was checked.'), lines.join('\n'))
    assert.equal(isSuccess, false)
  })
}
