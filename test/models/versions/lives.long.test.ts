import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { lives, soundKinds } from './lives.ts'

const livesOfEachKind = 10

describe('the version scheme is safe in every life', () => {
  for (const kind of soundKinds) {
    test(kind.name, async () => {
      const { tally, badSeeds } = await lives(kind, 1, livesOfEachKind)
      assert.deepEqual(badSeeds, [], `failed seeds: ${JSON.stringify(tally)}`)
      assert.ok(tally.writes > livesOfEachKind * 10, 'too few writes to mean anything')
      assert.ok(tally.acknowledged > tally.writes / 2, 'too few acknowledged writes')
    })
  }
})
