import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { kinds, life } from './life.ts'
import { lives } from './lives.ts'
import { evidence, replay } from './mutants.ts'
import { type Rule, soundRules, without } from './rules.ts'

describe('a life passes with the rule, and goes wrong without it', () => {
  for (const rule of Object.keys(soundRules) as Rule[]) {
    test(rule, () => {
      assert.deepEqual(replay(evidence[rule], soundRules).troubles, [])
      assert.notDeepEqual(replay(evidence[rule], without(rule)).troubles, [])
    })
  }
})

test('changing the members is safe in a few lives of each kind', () => {
  for (const [kind, faults] of Object.entries(kinds)) {
    assert.deepEqual(lives(faults, 1, 10).failures, [], kind)
  }
})

test('the same seed gives the same life', () => {
  const logOf = (seed: number) => {
    const lines: string[] = []
    life(seed, kinds.all, soundRules, (line) => lines.push(line))
    return lines
  }
  assert.deepEqual(logOf(7), logOf(7))
  assert.notDeepEqual(logOf(7), logOf(8))
})
