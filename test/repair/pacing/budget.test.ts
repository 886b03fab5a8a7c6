import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { VirtualTime } from '../../simulator/world/virtual-time.ts'
import { timeBudget } from './time-budget.ts'

/** Works in ticks of `tickMs` and returns the fraction of the time spent working. */
async function workFor(
  durationMs: number,
  {
    tickMs,
    requests,
    waitMs = 0,
    sleepAtMost
  }: { tickMs: number; requests: number; waitMs?: number; sleepAtMost?: number }
): Promise<{ part: number; longestSleepMs: number }> {
  const time = new VirtualTime()
  const { timers } = time
  let workedMs = 0
  let longestSleepMs = 0
  const clock = { now: () => 0, monotonic: () => time.nowMs + workedAheadMs }
  // Work takes no virtual time, so the clock runs ahead until the next tick.
  let workedAheadMs = 0
  const budget = timeBudget({ clock, timers }, () => requests)
  const tick = () => {
    const sinceMs = clock.monotonic()
    workedAheadMs = tickMs
    workedMs += tickMs
    budget.worked(sinceMs, sleepAtMost)
    const beganSleepMs = clock.monotonic()
    timers.set(() => {
      workedAheadMs = 0
      timers.set(
        () =>
          void budget.sleep().then(() => {
            longestSleepMs = Math.max(longestSleepMs, clock.monotonic() - beganSleepMs)
            tick()
          }),
        waitMs
      )
    }, tickMs)
  }
  tick()
  await time.run(durationMs)
  return { part: workedMs / durationMs, longestSleepMs }
}

describe('the time budget of repair', () => {
  it('is unlimited on an idle node', async () => {
    const { part } = await workFor(10_000, { tickMs: 4, requests: 9 })
    assert.ok(part > 0.99, `${part}`)
  })

  it('is a fifth under heavy load', async () => {
    for (const tickMs of [2, 4, 20]) {
      for (const requests of [200, 10_000]) {
        const { part } = await workFor(10_000, { tickMs, requests })
        assert.ok(part > 0.17 && part < 0.21, `ticks of ${tickMs} ms: ${part}`)
      }
    }
  })

  it('is larger under light load', async () => {
    const { part: half } = await workFor(10_000, { tickMs: 4, requests: 50 })
    assert.ok(half > 0.45 && half < 0.51, `${half}`)
    const { part: most } = await workFor(10_000, { tickMs: 10, requests: 10 })
    assert.ok(most > 0.75 && most < 0.86, `${most}`)
  })

  it('is larger for work that asks for less sleep', async () => {
    const { part } = await workFor(10_000, { tickMs: 4, requests: 200, sleepAtMost: 2 })
    assert.ok(part > 0.28 && part < 0.34, `${part}`)
  })

  it('counts waiting for a peer as sleep', async () => {
    const { part } = await workFor(10_000, { tickMs: 4, requests: 100, waitMs: 8 })
    assert.ok(part > 0.28 && part < 0.34, `${part}`)
  })

  it('lets repair work longer in each tick when the ticks of clients are long', async () => {
    const time = new VirtualTime()
    let lateMs = 0
    const clock = { now: () => 0, monotonic: () => time.nowMs + lateMs }
    const budget = timeBudget({ clock, timers: time.timers }, () => 200)
    const granted: number[] = []
    for (const clientsMs of [1, 40, 5000, 1]) {
      void budget.sleep()
      lateMs += clientsMs
      await time.run(time.nowMs + 1)
      granted.push(Math.round(budget.tickMs))
    }
    assert.deepEqual(granted, [2, 10, 25, 2])
  })

  it('limits a sleep to 100 ms', async () => {
    const { longestSleepMs } = await workFor(20_000, { tickMs: 2000, requests: 200 })
    assert.ok(longestSleepMs <= 101, `${longestSleepMs}`)
  })
})
