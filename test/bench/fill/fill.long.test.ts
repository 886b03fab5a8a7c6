import assert from 'node:assert/strict'
import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { runBench } from '../run-bench.ts'
import type { summarizeFills } from './report.ts'

test('the scenarios are measured and compared, and a kept template is used again', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-test-'))
  t.after(() => rm(directory, { recursive: true }))
  const bench = (flags: string) => runBench('fill', '--keep', directory, ...flags.split(' '))

  const first = await bench('--keys 3000 --scenarios copy,2% --json')
  assert.equal(first.code, 0, first.stderr)
  const { reports }: ReturnType<typeof summarizeFills> = JSON.parse(first.stdout)
  const median = (scenario: string, figure: string) =>
    reports.find((report) => report.scenario === scenario)?.figures[figure]?.median ?? Number.NaN
  assert.ok(median('idle', 'rateOverCopy') > 0)
  assert.equal(median('idle', 'rowsShipped'), 3000)
  assert.ok(median('idle', 'dataBytes') > 3000 * 1024)
  assert.ok(median('2%', 'timeOverIdle') > 0)
  assert.equal(median('2%', 'rowsShipped'), 60)

  const second = await bench('--keys 3000 --scenarios copy')
  assert.match(second.stdout, /^ {2}values, MB\/s +[0-9.,]+$/m, second.stderr)
  assert.doesNotMatch(second.stderr, /writing/)
  assert.match((await bench('--keys 4000')).stderr, /was loaded with --keys 3000 /)
  const kept = ['fill-source', 'fill-template', 'fill-template.txt']
  assert.deepEqual((await readdir(directory)).sort(), kept)
})

test('each job that moves a whole data set is timed', async () => {
  const { code, stdout, stderr } = await runBench('jobs', '--keys', '3000')
  assert.equal(code, 0, stderr)
  for (const job of ['export', 'backup', 'clone', 'fill', 'handover', 'restore'])
    assert.match(stdout, new RegExp(`^${job}( +[0-9.,]+){4}$`, 'm'))
})
