import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { StartupReadGate } from '../../../repair/tombstones/startup-read-gate.ts'
import { expectMarks } from '../../support/expect-marks.ts'

interface Opened {
  readonly startupGate: StartupReadGate
  readonly reachable: Set<string>
  readonly timers: (() => void)[]
}

/** Node a shares partition 0 with b and c, and partition 1 with c and d. */
function openGate(): Opened {
  const reachable = new Set<string>()
  const timers: (() => void)[] = []
  const startupGate = new StartupReadGate({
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
  return { startupGate, reachable, timers }
}

describe('the startup read gate', () => {
  it('does not delay the reads of an isolated node', () => {
    const { startupGate, timers } = openGate()
    assert.equal(startupGate.opened(0), null)
    assert.deepEqual(timers, [])
  })

  it('waits only for reachable replicas', () => {
    const { startupGate, reachable } = openGate()
    assert.equal(startupGate.isClosed(0), false, 'no peer is reachable')
    reachable.add('b')
    assert.equal(startupGate.isClosed(0), true)
    assert.equal(startupGate.isClosed(1), false, 'b has no copy of it')
    startupGate.heard('b')
    assert.equal(startupGate.isClosed(0), false)
  })

  it('counts the asking peer as reachable', () => {
    const { startupGate } = openGate()
    assert.equal(startupGate.isClosed(0, 'c'), true)
    assert.equal(startupGate.isClosed(0, 'd'), false, 'it has no copy of what it asks for')
    startupGate.heard('c')
    assert.equal(startupGate.isClosed(0, 'c'), false)
  })

  it('delays a read until all replicas are heard or the timeout passes', async (t) => {
    expectMarks(t, 'a read waits for the watermarks of the peers')
    const { startupGate, reachable, timers } = openGate()
    assert.equal(startupGate.opened(0), null)
    reachable.add('b').add('c')
    let over = 0
    const first = startupGate.opened(0)?.then(() => over++)
    startupGate.heard('b')
    await Promise.resolve()
    assert.equal(over, 0, 'c is due still')
    startupGate.heard('c')
    await first
    assert.equal(over, 1)
    reachable.add('d')
    const second = startupGate.opened(1)
    timers.at(-1)?.()
    await second
    assert.equal(startupGate.isClosed(1), true, 'd has never answered')
  })
})
