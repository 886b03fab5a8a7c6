import assert from 'node:assert/strict'
import { test } from 'node:test'
import { keyDistributions } from '../../../cli/bench/keys.ts'

const draws = 50_000

for (const [name, exponent] of [
  ['uniform', 0],
  ['zipfian', -0.99]
] as const) {
  test(`${name} keys are drawn in proportion to their rank to the power of ${exponent}`, () => {
    for (const count of [1, 2, 300]) {
      const keys = Array.from({ length: draws }, () => keyDistributions[name](count))
      const drawn = Map.groupBy(keys, (key) => key)
      const weights = Array.from({ length: count }, (_, key) => (key + 1) ** exponent)
      const total = weights.reduce((sum, weight) => sum + weight)
      assert.ok(drawn.keys().every((key) => key in weights))
      for (const [key, weight] of weights.entries()) {
        const expected = (draws * weight) / total
        // The variance is below the mean. This allows eight deviations.
        assert.ok(Math.abs((drawn.get(key)?.length ?? 0) - expected) < 8 * Math.sqrt(expected))
      }
    }
  })
}
