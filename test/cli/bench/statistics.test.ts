import assert from 'node:assert/strict'
import { createHistogram } from 'node:perf_hooks'
import { test } from 'node:test'
import fc from 'fast-check'
import { quantileMs } from '../../../cli/bench/statistics.ts'

test('a quantile is never below the exact one, and at most 0.1 % above', () => {
  const samples = fc.array(fc.integer({ min: 1 }), { maxLength: 200, size: 'max' })
  fc.assert(
    fc.property(samples, fc.constantFrom(0.5, 0.99, 0.999, 1), (micros, fraction) => {
      const latencies = createHistogram()
      for (const value of micros) latencies.record(value)
      const rank = Math.ceil(fraction * micros.length)
      const exact = (micros.toSorted((a, b) => a - b)[rank - 1] ?? 0) / 1000
      const measured = quantileMs(latencies, fraction)
      assert.ok(measured >= exact && measured <= exact * 1.001, `${measured} for ${exact}`)
    })
  )
})
