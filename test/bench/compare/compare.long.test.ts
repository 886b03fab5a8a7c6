import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runBench } from '../run-bench.ts'
import type { CompareReport } from './compare.ts'
import { comparedWorkloads } from './store.ts'

test('bench compare skips the stores whose programs are missing, and measures Anneal', async () => {
  const flags =
    '--etcd /missing/etcd --valkey /missing/valkey --keys 200 --connections 4 --turns 1 --seconds 0.2 --warmup-seconds 0 --json'
  const { code, stdout, stderr } = await runBench('compare', ...flags.split(' '))
  assert.equal(code, 0, stderr)
  assert.match(stderr, /skipping etcd: the program \/missing\/etcd cannot be run; .* --etcd\n/)
  const { skipped, reports }: CompareReport = JSON.parse(stdout)
  assert.deepEqual(Object.keys(skipped), ['etcd', 'Valkey'])
  assert.deepEqual(
    reports.map(({ workload, stores }) => `${workload} ${stores.map(({ store }) => store)}`),
    comparedWorkloads.map((workload) => `${workload} Anneal`)
  )
})
