import assert from 'node:assert/strict'
import { test } from 'node:test'
import { life } from './life.ts'
import { lives } from './lives.ts'
import { ruleNames, ruleNumbers } from './rules.ts'

const seedMax = 5000

test('atomic writes are strictly serializable in every life', () => {
  const { commits, snapshots, failures } = lives(1, 500)
  assert.deepEqual(failures, [])
  assert.ok(commits > 500, 'too few commits')
  assert.ok(snapshots > 100, 'too few snapshots')
})

for (const rule of ruleNames) {
  test(`a life goes wrong without rule ${ruleNumbers[rule]}: ${rule}`, () => {
    let seed = 1
    while (seed < seedMax && life(seed, rule).troubles.length === 0) seed++
    assert.notDeepEqual(life(seed, rule).troubles, [])
    assert.deepEqual(life(seed).troubles, [])
  })
}
