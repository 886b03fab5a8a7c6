import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runBench } from './run-bench.ts'

test('the first member has a part of the CPU time of each workload', async () => {
  const size = '--keys 100 --turns 1 --seconds 1 --warmup-seconds 1 --connections 4'.split(' ')
  const { stdout, stderr, code } = await runBench('member', ...size, '--json')
  assert.equal(code, 0, stderr)
  const { reports } = JSON.parse(stdout)
  assert.equal(reports.length, 4)
  for (const { firstCpuMicrosPerOp: first, serverCpuMicrosPerOp: all } of reports)
    assert.ok(first.median > 0 && first.median < all.median)
})
