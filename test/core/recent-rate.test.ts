import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RecentRate, secondsLeft } from '../../core/recent-rate.ts'

function setUp() {
  let [nowMs, total] = [0, 0]
  const rate = new RecentRate({ monotonic: () => nowMs })
  rate.observe(0)
  /** Lets the total rise for some seconds, and returns the rate after each. */
  const run = (seconds: number, gainIn: (second: number) => number) =>
    Array.from({ length: seconds }, (_, second) => {
      nowMs += 1000
      total += gainIn(second)
      rate.observe(total)
      return rate.perSecond
    })
  return { rate, run }
}

function assertNear(rates: readonly number[], expected: number, share: number): void {
  assert.deepEqual(
    rates.filter((rate) => Math.abs(rate - expected) > share * expected),
    []
  )
}

test('a rate follows a change by a factor of ten within ten seconds', () => {
  for (const seconds of [10, 30, 100]) {
    for (const after of [100, 10_000]) {
      const { run } = setUp()
      run(seconds, () => 1000)
      assertNear(run(60, () => after).slice(9), after, 0.25)
    }
  }
})

test('a rate that has held for an hour ignores short stalls, and follows a change within a minute', () => {
  const { run } = setUp()
  const uneven = (second: number) => (second % 20 < 4 ? 0 : 1250)
  run(3600, uneven)
  assertNear(run(600, uneven), 1000, 0.05)
  run(20, () => 0)
  assertNear(run(600, uneven), 1000, 0.1)
  assertNear(run(120, () => 100).slice(60), 100, 0.25)
})

test('a wait before the work or in its middle does not lower the rate', () => {
  for (const earlierSeconds of [0, 2, 60]) {
    const { run } = setUp()
    run(earlierSeconds, () => 7)
    assert.equal(run(200, () => 0).at(-1), 0)
    assertNear(run(60, () => 1000).slice(3), 1000, 0.01)
  }
})

test('a total that rises in rare steps has a steady rate', () => {
  const { run } = setUp()
  const stepwise = (second: number) => (second % 20 === 0 ? 2000 : 0)
  run(100, stepwise)
  assertNear(run(200, stepwise), 100, 0.01)
})

test('a burst is no lasting rise, and a lasting rise ends with the work', () => {
  const { rate, run } = setUp()
  run(5, () => 50)
  assert.equal(rate.lastingPerSecond, 0)
  run(600, () => 50)
  assert.equal(rate.lastingPerSecond, 50)
  run(4, () => 0)
  assert.equal(rate.lastingPerSecond, 0)
})

test('tasks take as long as the largest, or longer if one waits for its turn', () => {
  const of = (...tasks: [number, number][]) =>
    secondsLeft(tasks.map(([left, perSecond]) => ({ left, perSecond })))
  assert.equal(of([300, 10], [100, 10]), 30)
  assert.equal(of([300, 0], [300, 10]), 60)
  assert.equal(of([300, 1], [100, 19]), 30)
  assert.equal(of([300, 0], [0, 10]), null)
  assert.equal(of([0, 0]), 0)
})
