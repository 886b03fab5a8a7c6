import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { life } from './life.ts'
import { kindNames, lives } from './lives.ts'
import { type Rule, type Rules, ruleNames, ruleNumbers, soundRules, without } from './rules.ts'
import { rulesOfFive, scripts } from './scripts.ts'
import { Stage } from './stage.ts'
import { troublesOf } from './upkeep.ts'

const livesOfEachKind = 400

/** Returns the function that plays the rule's script, or else the first life that goes wrong without the rule. */
function evidenceFor(rule: Rule): (rules: Rules) => readonly string[] {
  const script = scripts[rule]
  if (script !== undefined) {
    return (rules) => {
      const stage = new Stage(rules, rulesOfFive.includes(rule) ? 5 : 3)
      script(stage)
      return troublesOf(stage.world)
    }
  }
  let seed = 1
  const replay = (rules: Rules) => life(seed, 'crashes', rules).troubles
  while (seed < livesOfEachKind && replay(without(rule)).length === 0) seed++
  return replay
}

describe('a schedule passes with the rule, and goes wrong without it', () => {
  for (const rule of ruleNames) {
    test(`rule ${ruleNumbers[rule]}: ${rule}`, () => {
      const replay = evidenceFor(rule)
      assert.deepEqual(replay(soundRules), [])
      assert.notDeepEqual(replay(without(rule)), [])
    })
  }
})

describe('consistent keys are linearizable and recover in every life', () => {
  for (const kind of kindNames) {
    test(kind, () => {
      const { activity, failures } = lives(kind, 1, livesOfEachKind)
      assert.deepEqual(failures, [])
      assert.ok(Number(activity.get('answers')) > 20 * livesOfEachKind, 'too few answers')
      assert.ok(Number(activity.get('collections')) > livesOfEachKind, 'too few collections')
    })
  }
})
