import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { life } from './life.ts'
import { brokenKinds, isBad } from './lives.ts'
import { soundRules } from './mutants.ts'

const livesUntilNoticed = 400
/** A blind write in place of a refusal would change the lives of the seeds that the tests below name. */
const refusing = { ...soundRules, headsOutOfReach: 'refused' } as const

describe('the oracle detects', () => {
  for (const kind of brokenKinds) {
    test(kind.name, async () => {
      for (let seed = 1; seed <= livesUntilNoticed; seed++) {
        if (isBad(await life(seed, kind))) return
      }
      assert.fail(`the mutant survived ${livesUntilNoticed} lives`)
    })
  }
})

test('the same seed gives the same life', async () => {
  for (const kind of brokenKinds) {
    assert.deepEqual(await life(7, kind), await life(7, kind), kind.name)
  }
})

test('a life in which a hint gives a reverted row a gap below its last write is safe', async () => {
  const outcome = await life(1798706046, { rules: refusing, faults: { turnOld: true } })
  assert.ok(!isBad(outcome), JSON.stringify(outcome))
})

test('a life ends although the sweep of stray values stages a batch just before a restart', async () => {
  const outcome = await life(1798979435, { rules: refusing, faults: { crash: true, damage: true } })
  assert.ok(!isBad(outcome), JSON.stringify(outcome))
})

test('a life in which a node stores a dot from before its epoch counts as bad', async () => {
  const rewinding = {
    rules: { ...refusing, afterCrash: 'rewind' },
    faults: { crash: true }
  } as const
  // In the second life, the row is first read when a hint is deleted.
  for (const seed of [1798706071, 1798755595])
    assert.ok((await life(seed, rewinding)).repeatedDots > 0)
})
