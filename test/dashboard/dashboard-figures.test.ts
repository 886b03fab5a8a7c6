import assert from 'node:assert/strict'
import { test } from 'node:test'
import { partitionStates } from '../../dashboard/partition-states.ts'
import { RequestRates } from '../../dashboard/request-rates.ts'
import type { PairReport } from '../../server/node/repair-report.ts'

test('rates and percentiles cover the requests since the previous call', () => {
  const rates = new RequestRates()
  for (let i = 0; i < 1000; i++) rates.observe('get', 900)
  rates.take(0)
  for (let i = 0; i < 98; i++) rates.observe('get', 1)
  for (let i = 0; i < 2; i++) rates.observe('put', 100)
  const { perSecond, p50Ms, p99Ms } = rates.take(2000)
  assert.deepEqual(perSecond, { get: 49, put: 1 })
  assert.ok(p50Ms !== null && p50Ms >= 1 && p50Ms < 1.3, `p50 ${p50Ms}`)
  assert.ok(p99Ms !== null && p99Ms >= 100 && p99Ms < 130, `p99 ${p99Ms}`)
  assert.deepEqual(rates.take(3000), { perSecond: { get: 0, put: 0 }, p50Ms: null, p99Ms: null })
})

test('a partition has the worst state of its pairs', () => {
  const pair = (partition: number, state: PairReport['state'], lastRepaired: string | null) =>
    ({ partition, state, lastRepaired }) as PairReport
  assert.deepEqual(
    partitionStates([
      pair(7, 'equal', '1970-01-01T00:00:30.500Z'),
      pair(7, 'differs', '1970-01-01T00:00:10.000Z'),
      pair(2, 'equal', '1970-01-01T00:00:30.000Z'),
      pair(2, 'never', null)
    ]),
    [
      { id: 2, state: 'never', equalAt: null },
      { id: 7, state: 'differs', equalAt: 10 }
    ]
  )
})
