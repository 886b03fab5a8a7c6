import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  type MembershipCatchUpOptions,
  MembershipCatchUps
} from '../../../repair/membership/membership-catch-ups.ts'
import type { OutgoingSessions } from '../../../repair/schedule/outgoing-sessions.ts'
import { doneOutcome, failedOutcome } from '../schedule/outcomes.ts'

/** The catch-ups of a node whose only partition stays unfinished. */
function unfinishedCatchUps(): MembershipCatchUps {
  const ring = { partitions: 1 }
  const options = {
    ring: () => ring,
    newestLayout: () => undefined,
    filled: { has: () => true, roleIn: () => 'unfilled' }
  }
  return new MembershipCatchUps(
    options as unknown as MembershipCatchUpOptions,
    {} as OutgoingSessions
  )
}

test('a stalled catch-up gives a reason, even if its session compared no partition', () => {
  const catchUps = unfinishedCatchUps()
  catchUps.begin('n2', [0]).conclude(failedOutcome('timed out'), 1)
  assert.equal(catchUps.problem, 'n2: timed out')
  catchUps.begin('n2', [0]).conclude(doneOutcome([]), 2)
  assert.equal(catchUps.problem, 'n2: the session compared no partition (done)')
})
