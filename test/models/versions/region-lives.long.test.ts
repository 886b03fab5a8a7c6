import assert from 'node:assert/strict'
import { test } from 'node:test'
import { chainRules, regionLife } from './region-life.ts'

const seeds = Array.from(
  { length: Number(process.env['ANNEAL_TEST_LIVES'] ?? 100) },
  (_, i) => i + 1
)

test('a chain of proofs passes no write that a replica lacks, and reaches the reports', () => {
  for (const seed of seeds) assert.equal(regionLife(seed), null, `seed ${seed}`)
})

const noticedBy = { statementBeforeSnapshot: 26, silentUntilConfirmed: 223, damageVoidsChain: 159 }

for (const [rule, seed] of Object.entries(noticedBy)) {
  test(`without ${rule}, a replica vouches for a write that it lacks`, () => {
    assert.match(regionLife(seed, { ...chainRules, [rule]: false }) ?? '', /never reached/)
    assert.equal(regionLife(seed), null)
  })
}
