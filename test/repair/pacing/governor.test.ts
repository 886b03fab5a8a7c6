import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Governor } from '../../../repair/pacing/governor.ts'
import { VirtualTime } from '../../simulator/world/virtual-time.ts'
import { silentLog } from '../../support/silent-log.ts'

function setUp() {
  const time = new VirtualTime()
  const node = { samples: 0, eventLoopDelayMs: 0, pendingBytes: 0, isUrgent: false }
  const governor = new Governor({
    clock: time.clock,
    timers: time.timers,
    cpuMs: () => 0,
    log: silentLog,
    bytesPerSecondMax: 1000,
    bytesPerSecondMaxAcrossRegions: 100,
    latencyTargetMs: 50,
    pendingBytesTarget: 1000,
    isFar: (peer) => peer === 'far',
    sample: () => {
      node.samples++
      const load = { ...node }
      node.eventLoopDelayMs = 0
      return load
    }
  })
  return { time, node, governor }
}

test('slow requests pause the budget, which then recovers and stops its timer', async () => {
  const { time, node, governor } = setUp()
  for (let i = 0; i < 100; i++) {
    governor.foreground.observe(400)
    await time.advance(20)
  }
  assert.equal(governor.pace.state, 'paused')
  void governor.budget.take(1, 'near')
  await time.advance(100)
  assert.equal(governor.budget.takenBytes.all, 0)
  await time.advance(20_000)
  assert.equal(governor.pace.state, 'running')
  assert.equal(governor.budget.takenBytes.all, 1)
  node.samples = 0
  await time.advance(60_000)
  assert.equal(node.samples, 0)
})

test('the return of a peer ends a pause at once', async () => {
  const { time, node, governor } = setUp()
  node.pendingBytes = 5000
  await governor.budget.take(1, 'near')
  await time.advance(2000)
  assert.equal(governor.pace.state, 'paused')
  governor.cameUp()
  assert.equal(governor.pace.state, 'slowed')
})

test('repair alone wakes the governor, which notices a slow disk', async () => {
  const { time, node, governor } = setUp()
  node.pendingBytes = 5000
  await governor.budget.take(1, 'near')
  await time.advance(2000)
  assert.equal(governor.pace.state, 'paused')
})

test('an idle governor still reports the current load', async () => {
  const { time, node, governor } = setUp()
  node.eventLoopDelayMs = 7
  await time.advance(1000)
  assert.equal(governor.load.eventLoopDelayMs, 7)
})

test('an event-loop delay from an idle period does not slow repair', async () => {
  const { time, node, governor } = setUp()
  node.eventLoopDelayMs = 400
  await time.advance(60_000)
  for (let i = 0; i < 100; i++) governor.foreground.observe(1)
  await time.advance(300)
  assert.equal(governor.pace.state, 'running')
})

test('bytes to another region count against both limits', async () => {
  const { time, governor } = setUp()
  for (let i = 0; i < 10; i++) void governor.budget.take(100, 'far')
  void governor.budget.take(50, 'near')
  await time.advance(2500)
  assert.deepEqual(governor.budget.takenBytes, { all: 350, acrossRegions: 300 })
})

test('recovery keeps repair from pausing, until it has ended', async () => {
  const { time, governor } = setUp()
  const states = new Set<string>()
  const suffer = async (isRecovering: boolean) => {
    for (let i = 0; i < 3500; i++) {
      if (isRecovering) governor.budget.recovery.handled(1)
      governor.foreground.observe(400)
      await time.advance(20)
      states.add(governor.pace.state)
    }
  }
  await suffer(true)
  assert.ok(!states.has('paused'))
  assert.ok(governor.pace.bytesPerSecond >= 500)
  await suffer(false)
  assert.ok(states.has('paused'))
})
