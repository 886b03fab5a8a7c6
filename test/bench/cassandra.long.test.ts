import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { RepairTurn } from './cassandra/command.ts'
import { runBench } from './run-bench.ts'

test('without the jar files of Cassandra, the repairs of Anneal are measured alone', async () => {
  const size = '--keys 300 --differences 5 --turns 1 --load-rate 20 --load-seconds 1'.split(' ')
  const { stdout, stderr, code } = await runBench('cassandra', ...size, '--json')
  assert.equal(code, 0, stderr)
  const turns: RepairTurn[] = JSON.parse(stdout).reports
  assert.deepEqual(
    turns.map(({ store, mode }) => `${store} ${mode}`),
    ['Anneal incremental', 'Anneal full']
  )
  for (const turn of turns) assert.ok(turn.loopbackBytes > 5 * 256 && turn.requestsDuring > 0)
})
