import assert from 'node:assert/strict'
import { createHistogram } from 'node:perf_hooks'
import { test } from 'node:test'
import { loadResultOf } from '../../../cli/bench/run-load.ts'
import { measureRun } from '../measure-run.ts'
import { recordTimes } from '../record-times.ts'
import { takeTurns } from './compare.ts'
import { errorsOf, formatCompareReport } from './report.ts'
import type { CompareOptions, Store } from './store.ts'

const options = { keys: 10, turns: 3, seconds: 1, warmupSeconds: 1 } as CompareOptions
const watcher = { progress: () => {}, signal: new AbortController().signal }

/** A store that completes `operations[turn]` operations in a second. Turn 0 is the warm-up. */
function fakeStore(
  name: string,
  operations: readonly number[],
  { order = [] as string[], counter = 0, warmupErrors = {} } = {}
): Store {
  return {
    name,
    pids: [],
    preload: async () => {},
    readCounter: async () => counter,
    async run({ turn }) {
      order.push(name)
      const latencies = createHistogram()
      recordTimes(latencies, 1000, operations[turn] ?? 0)
      const errors = turn === 0 ? warmupErrors : {}
      return measureRun([], async () => loadResultOf(latencies, 1, errors))
    }
  }
}

test('the stores take turns in a rotating order, and the warm-up counts only with its errors', async () => {
  const order: string[] = []
  const stores = [
    fakeStore('Anneal', [1, 20, 90, 40], { order }),
    fakeStore('etcd', [900, 10, 30, 40], { order, warmupErrors: { wrong_answer: 2 } })
  ]
  const reports = [await takeTurns('put', stores, options, watcher)]
  assert.equal(order.join(' '), 'Anneal etcd etcd Anneal Anneal etcd etcd Anneal')
  const text = formatCompareReport({ versions: {}, skipped: {}, reports })
  assert.match(text, /keys per second +40 +30\n/)
  assert.match(text, /Anneal \/ this store, by turn +1\.00 +2\.00\n/)
  assert.deepEqual(errorsOf({ reports }), { 'wrong_answer (etcd)': 2 })
})

test('a counter that has lost or repeated an increment fails the comparison', async () => {
  const count = (counter: number) =>
    takeTurns('increment', [fakeStore('etcd', [1, 2, 3, 4], { counter })], options, watcher)
  await count(10)
  await assert.rejects(count(9), /etcd confirmed 10 increments, but its counter is 9/)
  await assert.rejects(count(11), /but its counter is 11/)
})
