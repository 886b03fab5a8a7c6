import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { VirtualTime } from '../../simulator/world/virtual-time.ts'
import { timeBudget } from './time-budget.ts'

interface Load {
  readonly tickMs: number
  readonly requests?: number
  /** The share of a core that the clients use. */
  readonly clients?: number
  /** The processor time that other threads spend for each millisecond of repair. */
  readonly otherThreads?: number
  readonly work?: 'routine' | 'recovery'
  /** The fraction of the full rate that the governor allows. */
  readonly rateFraction?: number
  /** The time for which the work waits after a step, and within one. */
  readonly waitMs?: number
  readonly waitInStepMs?: number
}

/** Works in ticks of `tickMs`. Returns the fraction of the time spent working, and the share of a core that the process has used. */
async function workFor(durationMs: number, load: Load) {
  const { tickMs, requests = 200, clients = 1, otherThreads = 0, waitMs = 0 } = load
  const time = new VirtualTime()
  const { timers } = time
  let workedMs = 0
  let longestSleepMs = 0
  const clock = { now: () => 0, monotonic: () => time.nowMs + workedAheadMs }
  // Work takes no virtual time, so the clock runs ahead until the next tick.
  let workedAheadMs = 0
  const cpuMs = () => clients * clock.monotonic() + workedMs * (1 + otherThreads)
  const { work = 'routine', rateFraction = 1, waitInStepMs = 0 } = load
  const budget = timeBudget({ clock, timers, cpuMs }, () => requests)
  budget.rateFraction = rateFraction
  const tick = () => {
    const sinceMs = clock.monotonic()
    workedAheadMs = tickMs + waitInStepMs
    workedMs += tickMs
    budget[work].worked(sinceMs)
    const beganSleepMs = clock.monotonic()
    timers.set(() => {
      workedAheadMs = 0
      timers.set(
        () =>
          void budget[work].sleep().then(() => {
            longestSleepMs = Math.max(longestSleepMs, clock.monotonic() - beganSleepMs)
            tick()
          }),
        waitMs
      )
    }, tickMs + waitInStepMs)
  }
  tick()
  await time.run(durationMs)
  return { part: workedMs / durationMs, core: cpuMs() / durationMs, longestSleepMs }
}

function assertNear(actual: number, expected: number): void {
  assert.ok(Math.abs(actual - expected) < 0.015, `${actual} instead of ${expected}`)
}

describe('recovery', () => {
  const work = 'recovery'

  it('uses an idle event loop, however much processor time the process takes', async () => {
    const { part, longestSleepMs } = await workFor(10_000, { work, tickMs: 4, otherThreads: 1 })
    assert.ok(part > 0.99, `${part}`)
    assert.equal(longestSleepMs, 0)
  })

  it('gets the fraction of the time that the governor allows', async () => {
    for (const rateFraction of [1 / 2, 1 / 8])
      assertNear((await workFor(10_000, { work, tickMs: 4, rateFraction })).part, rateFraction)
  })

  it('is not charged for waiting for a disk or a peer', async () => {
    for (const wait of [{ waitMs: 50 }, { waitInStepMs: 50 }]) {
      const load = { work, tickMs: 4, rateFraction: 1 / 8, ...wait } as const
      const { part, longestSleepMs } = await workFor(10_000, load)
      assertNear(part, 4 / 54)
      assert.ok(longestSleepMs <= 50, `${longestSleepMs}`)
    }
  })

  it('stores arriving rows in steps, one in each tick', async () => {
    const time = new VirtualTime()
    const budget = timeBudget(time, () => 200)
    budget.rateFraction = 1 / 4
    const storedAtMs: number[] = []
    for (let i = 0; i < 1000; i++)
      void budget.recovery.turnForRow().then(() => storedAtMs.push(time.nowMs))
    await time.run(1000)
    const steps = [...Map.groupBy(storedAtMs, (ms) => ms).values()].map(({ length }) => length)
    assert.equal(storedAtMs.length, 1000)
    assert.ok(Math.max(...steps) <= 2 * budget.recovery.rowsAtOnce, `${steps}`)
  })
})

describe('routine work', () => {
  it('is unlimited on an idle node', async () => {
    const { part } = await workFor(10_000, { tickMs: 4, requests: 9 })
    assert.ok(part > 0.99, `${part}`)
  })

  it('keeps the whole process at a third of a core, whichever thread does the work', async () => {
    for (const otherThreads of [0, 1]) {
      const { core, part } = await workFor(10_000, { tickMs: 4, clients: 0.05, otherThreads })
      assertNear(core, 1 / 3)
      assertNear(part, (1 / 3 - 0.05) / (1 + otherThreads))
    }
  })

  it('gets less when the governor lowers the rate', async () => {
    const { core } = await workFor(10_000, { tickMs: 4, clients: 0.05, rateFraction: 0.5 })
    assertNear(core, 1 / 6)
  })

  it('is a tenth if the clients leave nothing', async () => {
    for (const tickMs of [2, 4, 10]) {
      assertNear((await workFor(10_000, { tickMs })).part, 1 / 10)
    }
  })

  it('counts waiting for a peer as sleep', async () => {
    assertNear((await workFor(10_000, { tickMs: 4, waitMs: 20 })).part, 1 / 10)
  })

  it('lets the callers take turns, so that a client waits for one step at most', async () => {
    const time = new VirtualTime()
    let workedMs = 0
    const clock = { now: () => 0, monotonic: () => time.nowMs + workedMs }
    const budget = timeBudget({ clock, timers: time.timers }, () => 200)
    const steps: { lane: number; atMs: number }[] = []
    const work = async (lane: number) => {
      for (let i = 0; i < 2; i++) {
        await budget.routine.sleep()
        const sinceMs = clock.monotonic()
        steps.push({ lane, atMs: time.nowMs })
        workedMs += 2
        budget.routine.worked(sinceMs)
      }
    }
    for (const lane of [0, 1, 2]) void work(lane)
    await time.run(1000)
    assert.deepEqual(
      steps.map(({ lane }) => lane),
      [0, 1, 2, 0, 1, 2]
    )
    assert.equal(new Set(steps.map(({ atMs }) => atMs)).size, steps.length)
  })

  it('lets repair work longer in each tick when the ticks of clients are long', async () => {
    const time = new VirtualTime()
    let lateMs = 0
    const clock = { now: () => 0, monotonic: () => time.nowMs + lateMs }
    const budget = timeBudget({ clock, timers: time.timers }, () => 200)
    const granted: number[] = []
    for (const clientsMs of [1, 90, 5000, 1]) {
      void budget.routine.sleep()
      lateMs += clientsMs
      await time.run(time.nowMs + 1)
      granted.push(Math.round(budget.routine.tickMs))
    }
    assert.deepEqual(granted, [2, 10, 25, 2])
  })

  it('limits a sleep to 100 ms', async () => {
    const { longestSleepMs } = await workFor(20_000, { tickMs: 2000, requests: 200 })
    assert.ok(longestSleepMs <= 101, `${longestSleepMs}`)
  })
})
