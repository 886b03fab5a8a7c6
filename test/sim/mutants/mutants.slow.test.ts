import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { huntMutant } from './mutant-hunt.ts'
import { mutants } from './mutant-list.ts'

/** Different checks kill these within a few lives. `npm run sim:mutants` runs all mutants. */
const killedQuickly = [
  'acknowledged-before-written',
  'context-covers-unseen',
  'cancelled-session-continues'
]
const livesMax = 40

describe('lives or the designated test kill the mutant', () => {
  for (const name of killedQuickly) {
    test(name, async () => {
      const mutant = mutants.find((candidate) => candidate.name === name)
      assert.ok(mutant)
      const { lives, test: noticing } = await huntMutant(mutant, { livesMax })
      assert.notEqual(lives ?? noticing, null, `survived ${livesMax} lives: ${mutant.rule}`)
    })
  }
})
