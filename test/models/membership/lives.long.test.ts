import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { kinds } from './life.ts'
import { lives } from './lives.ts'

const livesOfEachKind = 600

describe('changing the members is safe in every life', () => {
  for (const [kind, faults] of Object.entries(kinds)) {
    test(kind, () => {
      const { activity, failures } = lives(faults, 1, livesOfEachKind)
      assert.deepEqual(failures, [])
      assert.ok(activity.writes > livesOfEachKind * 10, 'too few acknowledged writes')
      assert.ok(activity.reads > livesOfEachKind * 10, 'too few reads')
      assert.ok(activity.settled > livesOfEachKind / 2, 'too few settled changes')
      // One change never replaces a region by another.
      assert.ok(
        'regions' in faults || activity.replacedAll > livesOfEachKind / 10,
        'too few changes of all replicas at once'
      )
      assert.ok(activity.collected > livesOfEachKind, 'too few collected tombstones')
    })
  }
})
