import assert from 'node:assert/strict'
import { test } from 'node:test'
import { life } from './life.ts'
import { kindNames, lives } from './lives.ts'
import { soundRules } from './rules.ts'

test('consistent keys are linearizable in a few lives of each kind', () => {
  for (const kind of kindNames) assert.deepEqual(lives(kind, 1, 15).failures, [], kind)
})

test('the same seed gives the same life', () => {
  assert.deepEqual(life(7, 'all', soundRules), life(7, 'all', soundRules))
  assert.notDeepEqual(life(7, 'all', soundRules), life(8, 'all', soundRules))
})
