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
  readonly isUrgent?: boolean
  readonly cpuShare?: number
  /** The fraction of the full rate that the governor allows. */
  readonly rateFraction?: number
  readonly waitMs?: number
  readonly sleepAtMost?: number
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
  const isUrgent = load.isUrgent ?? false
  const { cpuShare = 0.5, rateFraction = 1 } = load
  const budget = timeBudget({ clock, timers, cpuMs, isUrgent, cpuShare }, () => requests)
  budget.rateFraction = rateFraction
  const tick = () => {
    const sinceMs = clock.monotonic()
    workedAheadMs = tickMs
    workedMs += tickMs
    budget.worked(sinceMs, load.sleepAtMost)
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
  return { part: workedMs / durationMs, core: cpuMs() / durationMs, longestSleepMs, budget }
}

function assertNear(actual: number, expected: number): void {
  assert.ok(Math.abs(actual - expected) < 0.015, `${actual} instead of ${expected}`)
}

describe('the time budget of repair', () => {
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

  it('lets urgent repair take the process to half a core', async () => {
    const { core } = await workFor(10_000, { tickMs: 4, clients: 0.2, isUrgent: true })
    assertNear(core, 1 / 2)
  })

  it('follows the configured share, of which usual repair gets two thirds', async () => {
    const load = { tickMs: 4, clients: 0.2, cpuShare: 0.9 }
    assertNear((await workFor(10_000, { ...load, isUrgent: true })).core, 0.9)
    assertNear((await workFor(10_000, load)).core, 0.6)
  })

  it('lets slow requests halve any share but a raised one of urgent repair', async () => {
    const load = { tickMs: 4, clients: 0.05, rateFraction: 0.5 }
    assertNear((await workFor(10_000, { ...load, isUrgent: true })).core, 0.25)
    assertNear((await workFor(10_000, { ...load, cpuShare: 0.9 })).core, 0.3)
    assertNear((await workFor(10_000, { ...load, cpuShare: 0.9, isUrgent: true })).core, 0.9)
  })

  it('knows whether the share is what holds repair back', async () => {
    const isHeld = async (load: Partial<Load>) =>
      (await workFor(10_000, { tickMs: 4, clients: 0.3, ...load })).budget.isHeldByCpuShare
    assert.equal(await isHeld({}), true)
    assert.equal(await isHeld({ requests: 9 }), false)
    assert.equal(await isHeld({ waitMs: 100 }), false)
    assert.equal(await isHeld({ cpuShare: 2 }), false)
  })

  it('is a tenth if the clients leave nothing', async () => {
    for (const tickMs of [2, 4, 10]) {
      assertNear((await workFor(10_000, { tickMs })).part, 1 / 10)
      assertNear((await workFor(10_000, { tickMs, isUrgent: true })).part, 1 / 10)
    }
  })

  it('is larger for work that asks for less sleep', async () => {
    const { part } = await workFor(10_000, { tickMs: 4, sleepAtMost: 2 })
    assert.ok(part > 0.28 && part < 0.34, `${part}`)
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
        await budget.sleep()
        const sinceMs = clock.monotonic()
        steps.push({ lane, atMs: time.nowMs })
        workedMs += 2
        budget.worked(sinceMs)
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
