import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Durations } from '../../../server/health/durations.ts'

/** Runs operations one after the other, and returns the sustained duration after the last. */
function sustainedAfter(...durationsMs: number[]): number {
  const durations = new Durations(100)
  let nowMs = 0
  for (const ms of durationsMs) {
    nowMs += ms
    durations.add(ms, nowMs)
  }
  return durations.sustainedMs(nowMs)
}

test('operations are slow only if several in a row are, and for some time', () => {
  assert.equal(sustainedAfter(900, 900), 0)
  assert.equal(sustainedAfter(150, 150, 150), 0)
  assert.equal(sustainedAfter(400, 400, 5, 400), 0)
  assert.equal(sustainedAfter(5, 500, 400, 600), 400)
})

test('an operation that hangs counts with its age until it ends', () => {
  const durations = new Durations(100)
  const end = durations.begin(0)
  assert.deepEqual([durations.recentMs(500), durations.sustainedMs(500)], [500, 0])
  assert.equal(durations.sustainedMs(4000), 4000)
  end()
  assert.equal(durations.sustainedMs(4000), 0)
})

test('an idle node still reports its last operation to its peers, but does not suspect itself', () => {
  const durations = new Durations(100)
  durations.add(300, 0)
  assert.deepEqual([durations.usualMs(60_000), durations.recentMs(60_000)], [300, 0])
})
