import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { Deadlines } from '../../../server/requests/deadlines.ts'
import { lawRuns } from '../../core/law-runs.ts'
import { VirtualTime } from '../../sim/virtual-time.ts'

const latenessMsMax = 25

interface Planned {
  readonly setMs: number
  readonly delayMs: number
  /** When it is taken back, if it is not met before. */
  readonly clearMs: number
}

const planned = fc.record({
  setMs: fc.integer({ min: 0, max: 300 }),
  delayMs: fc.constantFrom(0, 1, 20, 50, 51, 1000),
  clearMs: fc.integer({ min: 0, max: 1500 })
})

/** When each was met; null where it was not. */
async function run(plans: readonly Planned[]): Promise<(number | null)[]> {
  const time = new VirtualTime()
  const deadlines = new Deadlines(time.clock, time.timers)
  const metAt = plans.map((): number | null => null)
  for (const [i, { setMs, delayMs, clearMs }] of plans.entries()) {
    time.schedule(() => {
      const deadline = deadlines.set(setMs + delayMs, () => {
        assert.equal(metAt[i], null)
        metAt[i] = time.nowMs
      })
      time.schedule(() => deadlines.clear(deadline), clearMs - setMs)
    }, setMs)
  }
  await time.advance(5000)
  return metAt
}

test('a deadline is met once, in time or a little later, unless it was taken back before', async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(planned, { maxLength: 12 }), async (plans) => {
      const metAt = await run(plans)
      for (const [i, { setMs, delayMs, clearMs }] of plans.entries()) {
        const dueMs = setMs + delayMs
        const clearedMs = Math.max(setMs, clearMs)
        const at = metAt[i] ?? null
        if (at === null) assert.ok(clearedMs <= dueMs + latenessMsMax)
        else assert.ok(at >= dueMs && at <= dueMs + latenessMsMax && at <= clearedMs)
      }
    }),
    lawRuns(100)
  )
})

test('one that is met may take back another that is due with it', async () => {
  const time = new VirtualTime()
  const deadlines = new Deadlines(time.clock, time.timers)
  const met: string[] = []
  deadlines.set(10, () => {
    met.push('first')
    deadlines.clear(second)
  })
  const second = deadlines.set(10, () => met.push('second'))
  deadlines.set(10, () => met.push('third'))
  await time.advance(100)
  assert.deepEqual(met, ['first', 'third'])
})
