import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { SceneRun } from './heal/heal.ts'
import { runBench } from './run-bench.ts'

test('a node heals in each way, and the clients are measured across the delay', async () => {
  const size = '--keys 500 --missed 200 --rate 30 --warmup-seconds 1'.split(' ')
  const { code, stdout, stderr } = await runBench(
    'heal',
    ...size,
    '--scenes',
    'hints-far,trees,fill',
    '--json'
  )
  assert.equal(code, 0, stderr)
  const { reports }: { reports: SceneRun[] } = JSON.parse(stdout)
  assert.deepEqual(
    reports.map(({ scene, rows, clients }) => [scene, rows, clients !== null]),
    [
      ['hints-far', 100, true],
      ['trees', 200, false],
      ['fill', 500, false]
    ]
  )
  // A put needs a second replica, so it cannot be faster than the round trip.
  assert.ok((reports[0]?.clients?.p50Ms ?? 0) >= 50)
})
