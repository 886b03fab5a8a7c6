import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ClusterClock } from '../../../server/cluster/cluster-clock.ts'

const hourMs = 3_600_000

/** A clock whose peers are named by letters. Each string lists the processes of one host. */
function open(hosts: readonly string[], wallErrorMs = 0, readEveryMs = Infinity) {
  const world = { trueMs: 1e12, startMs: 1e12, wallErrorMs }
  const clock = new ClusterClock({
    system: {
      now: () => Math.floor(world.trueMs + world.wallErrorMs),
      monotonic: () => world.trueMs - world.startMs
    },
    savedOffsetMs: null,
    saveOffset() {},
    askPeers() {},
    readEveryMs,
    isOnlyHost: () => hosts.length === 0,
    otherHosts: () => hosts.map((ids) => [...ids])
  })
  clock.reconsider()
  const hear = (peers: string, errorMs = 0, outMs = 0.3, backMs = 0.3) => {
    for (const peer of peers) {
      const askedMs = clock.monotonic()
      const wallMs = Math.floor(world.trueMs + outMs + errorMs)
      world.trueMs += outMs + backMs
      clock.heard(peer, { wallMs, agreedMs: 0 }, askedMs)
    }
  }
  const expectError = (errorMs: number, toleranceMs = 1) => {
    const foundMs = clock.now() - Math.floor(world.trueMs)
    assert.ok(Math.abs(foundMs - errorMs) <= toleranceMs, `the time is off by ${foundMs} ms`)
  }
  return { world, clock, hear, expectError }
}

test('an exact clock stays exact beside a wrong one, however the messages are delayed', () => {
  const { hear, expectError } = open(['b', 'c'])
  for (let i = 0; i < 100; i++) {
    hear('b', i % 2 === 0 ? hourMs : -hourMs)
    hear('c', 0, i < 50 ? 3000 : 0.1, i < 50 ? 0.1 : 3000)
    expectError(0, 0)
  }
})

test('a jump of any size has no effect, even before the next heartbeat', () => {
  const { world, hear, expectError } = open(['b', 'c'])
  for (const errorMs of [10, -200, 900, hourMs, -2e12, 1e17]) {
    hear('bc')
    world.wallErrorMs = errorMs
    expectError(0)
  }
})

test('a drifting clock takes the time along neither alone nor beside one other', () => {
  for (const peers of ['', 'b']) {
    const { world, hear, expectError } = open(['b'])
    hear('b')
    for (let i = 0; i < 5000; i++) {
      world.trueMs += 1000
      world.wallErrorMs += 0.5
      hear(peers)
      expectError(0, 3)
    }
  }
})

test('the processes of a host have one vote', () => {
  const { hear, expectError } = open(['bcde', 'f'])
  hear('bcde', hourMs)
  hear('f')
  expectError(0, 0)
})

test('a node that starts with a wrong clock needs two others', () => {
  const { clock, hear, expectError } = open(['b', 'c'], hourMs)
  hear('b')
  assert.equal(clock.agreedMs(), 0)
  hear('c')
  assert.ok(clock.isAgreed)
  expectError(0)
})

test('four hosts whose clocks all differ take the earlier of the middle two', () => {
  const { hear, expectError } = open(['b', 'c', 'd'], hourMs)
  hear('b', -hourMs)
  hear('c', 5000)
  hear('d', 9000)
  expectError(5000)
})

test('a suspended machine doubts its time until a peer has answered', () => {
  const { world, clock, hear, expectError } = open(['b', 'c'])
  hear('bc')
  world.trueMs += hourMs
  world.startMs += hourMs
  assert.equal(clock.isAgreed, false)
  hear('b')
  assert.ok(clock.isAgreed)
  expectError(0)
})

test('a small correction does not turn the time back', () => {
  const { world, clock, hear, expectError } = open(['b', 'c'])
  hear('bc')
  const beforeMs = clock.now()
  hear('bc', -100)
  assert.ok(clock.now() >= beforeMs)
  world.trueMs += 200
  expectError(-100)
})

test('the only host follows its own clock', () => {
  const { world, clock, expectError } = open([])
  world.wallErrorMs = hourMs
  expectError(hourMs, 0)
  assert.ok(clock.isAgreed)
})
