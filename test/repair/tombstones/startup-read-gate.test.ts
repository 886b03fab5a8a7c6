import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { FirstHearing } from '../../../repair/tombstones/startup-read-gate.ts'

interface Opened {
  readonly hearing: FirstHearing
  readonly reachable: Set<string>
  readonly timers: (() => void)[]
}

/** Node a shares partition 0 with b and c, and partition 1 with c and d. */
function openHearing(): Opened {
  const reachable = new Set<string>()
  const timers: (() => void)[] = []
  const hearing = new FirstHearing({
    selfId: 'a',
    replicasOf: (partition) => (partition === 0 ? ['a', 'b', 'c'] : ['c', 'd', 'a']),
    isReachable: (id) => reachable.has(id),
    timers: {
      set: (callback) => {
        timers.push(callback)
        return {}
      },
      clear() {},
      atEndOfTick: queueMicrotask
    }
  })
  return { hearing, reachable, timers }
}

describe('the startup read gate', () => {
  it('waits only for reachable replicas', () => {
    const { hearing, reachable } = openHearing()
    assert.equal(hearing.isDue(0), false, 'nobody can be reached')
    reachable.add('b')
    assert.equal(hearing.isDue(0), true)
    assert.equal(hearing.isDue(1), false, 'b has no copy of it')
    hearing.heard('b')
    assert.equal(hearing.isDue(0), false)
  })

  it('counts the asking peer as reachable', () => {
    const { hearing } = openHearing()
    assert.equal(hearing.isDue(0, 'c'), true)
    assert.equal(hearing.isDue(0, 'd'), false, 'it has no copy of what it asks for')
    hearing.heard('c')
    assert.equal(hearing.isDue(0, 'c'), false)
  })

  it('delays a read until all replicas are heard or the timeout passes', async () => {
    const { hearing, reachable, timers } = openHearing()
    assert.equal(hearing.settled(0), null)
    reachable.add('b').add('c')
    let over = 0
    const first = hearing.settled(0)?.then(() => over++)
    hearing.heard('b')
    await Promise.resolve()
    assert.equal(over, 0, 'c is due still')
    hearing.heard('c')
    await first
    assert.equal(over, 1)
    reachable.add('d')
    const second = hearing.settled(1)
    timers.at(-1)?.()
    await second
    assert.equal(hearing.isDue(1), true, 'd has never been heard')
  })
})
