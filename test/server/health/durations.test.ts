import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Durations } from '../../../server/health/durations.ts'

const notBusy = () => 0

/** Runs operations one after the other, and returns the sustained duration after the last. */
function sustainedAfter(...durationsMs: number[]): number {
  const durations = new Durations(100)
  let nowMs = 0
  for (const ms of durationsMs) {
    nowMs += ms
    durations.add(ms, nowMs)
  }
  return durations.sustainedMs(nowMs, notBusy)
}

test('operations are slow only if several are, and for some time', () => {
  assert.equal(sustainedAfter(900, 900), 0)
  assert.equal(sustainedAfter(150, 150, 150), 0)
  assert.equal(sustainedAfter(5, 500, 400, 600), 400)
})

test('quick operations erase no evidence, but time does', () => {
  assert.equal(sustainedAfter(400, 400, 5, 400, 5), 400)
  assert.equal(sustainedAfter(400, 400, ...Array(100).fill(50), 400), 0)
  assert.equal(sustainedAfter(400, 400, 400, ...Array(21).fill(50)), 0)
})

test('one short stall is no evidence, however many operations it has delayed', () => {
  const durations = new Durations(100)
  for (let i = 0; i < 10; i++) durations.add(600, 600)
  assert.equal(durations.sustainedMs(600, notBusy), 0)
})

test('the time of a busy event loop is not blamed on the operations', () => {
  const durations = new Durations(100)
  for (const endedMs of [400, 800, 1200]) durations.add(400, endedMs)
  assert.equal(
    durations.sustainedMs(1200, () => 100),
    300
  )
  assert.equal(
    durations.sustainedMs(1200, ({ endedMs }) => (endedMs === 400 ? 350 : 0)),
    0
  )
})

test('an operation that hangs counts with its age until it ends', () => {
  const durations = new Durations(100)
  const end = durations.begin(0)
  assert.deepEqual([durations.recentMs(500), durations.sustainedMs(500, notBusy)], [500, 0])
  assert.equal(durations.sustainedMs(4000, notBusy), 4000)
  end()
  assert.equal(durations.sustainedMs(4000, notBusy), 0)
})

test('an idle node still reports its last operation to its peers, but does not suspect itself', () => {
  const durations = new Durations(100)
  durations.add(300, 0)
  assert.deepEqual([durations.usualMs(60_000), durations.recentMs(60_000)], [300, 0])
})
