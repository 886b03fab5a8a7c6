import assert from 'node:assert/strict'
import { test } from 'node:test'
import { skip } from '../client/run-python.ts'
import { program } from '../processes/harness/program.ts'
import { runBench } from './run-bench.ts'
import type { WideReport } from './wide/wide.ts'

test('bench wide completes work through each interface, in Anneal and in a baseline', {
  skip
}, async () => {
  const rows = ['http-update', 'ts-watch', 'python-range', 'redis-transaction', 'cli-export']
  const flags = `--rows ${rows} --sizes 300 --no-etcd --keys 100 --connections 4 --turns 1 --seconds 0.2 --warmup-seconds 0 --json`
  const { code, stdout, stderr } = await runBench(
    'wide',
    ...flags.split(' '),
    '--baseline',
    program
  )
  assert.equal(code, 0, stderr)
  const { reports }: WideReport = JSON.parse(stdout)
  const working = reports.map(({ row, stores }) => {
    const names = stores.filter(({ runs }) => runs.every(({ operations }) => operations > 0))
    return `${row} ${names.map(({ store }) => store)}`
  })
  assert.deepEqual(
    working,
    rows.map((row) => `${row} Anneal,baseline`)
  )
})

test('bench wide runs a control, and counts the allocations of each source file', async () => {
  const flags =
    '--rows http-put --sizes 300 --no-etcd --keys 100 --turns 1 --warmup-seconds 0 --json'
  const more = ['--allocations', '--control', '--baseline', program]
  const { code, stdout, stderr } = await runBench('wide', ...flags.split(' '), ...more)
  assert.equal(code, 0, stderr)
  const { reports }: WideReport = JSON.parse(stdout)
  const counts = reports.flatMap(({ allocations }) => allocations)
  assert.deepEqual(
    counts.map(({ store }) => store),
    ['Anneal', 'baseline', 'control']
  )
  for (const { bytes, bySource } of counts) {
    const own = new Map(bySource).get('storage/versions/object-codec.ts') ?? 0
    assert.ok(own > 0 && own < bytes, `${own} of ${bytes} bytes`)
  }
})
