import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { keyOf, MemoryReplica, version } from './memory-replica.ts'
import { Pair, stepOf } from './pair.ts'

const mebibyte = 1024 * 1024

/** Returns replicas of which only the responder holds the large rows. */
function largeRows(count: number, size: number) {
  const ours = new MemoryReplica(1)
  const theirs = new MemoryReplica(1)
  const same = [version('x')]
  for (const side of [ours, theirs]) side.set(keyOf('b', 'same'), same)
  for (let i = 0; i < count; i++) {
    theirs.set(keyOf('b', `large ${i}`), [version('n2', [], { value: Buffer.alloc(size, i) })])
  }
  return { ours, theirs, pair: slowPair(ours, theirs) }
}

function slowPair(ours: MemoryReplica, theirs: MemoryReplica, bytesPerSecond = mebibyte): Pair {
  const pair = new Pair(ours, theirs)
  pair.bytesPerSecond = bytesPerSecond
  return pair
}

describe('a large row on a slow link', () => {
  for (const way of ['there', 'back'] as const) {
    test(`is sent once, however long it takes (${way})`, async () => {
      const { ours, theirs } = largeRows(1, 12 * mebibyte)
      const pair = way === 'back' ? new Pair(ours, theirs) : new Pair(theirs, ours)
      pair.bytesPerSecond = 64_000
      const { end, counters } = await pair.run({ partitions: [0] })
      assert.equal(end, 'done')
      assert.deepEqual(ours.roots(), theirs.roots())
      assert.equal(counters.restarts, 0)
      assert.ok(pair.bytes < 13 * mebibyte, `${pair.bytes} bytes`)
    })
  }

  test('does not time out the requests behind it', async () => {
    const [ours, theirs] = [new MemoryReplica(16), new MemoryReplica(16)]
    for (let i = 0; i < 60; i++) {
      const value = Buffer.alloc(i === 7 ? 8 * mebibyte : 150_000, i)
      ours.set(keyOf('b', `key ${i}`), [version('n1', [], { value })])
    }
    const pair = new Pair(ours, theirs)
    pair.bytesPerSecond = 200_000
    let freeMs = 0
    pair.ourBudget = () => {
      freeMs = Math.max(freeMs, pair.time.monotonic()) + 2900
      return new Promise((resolve) => pair.time.set(resolve, freeMs - pair.time.monotonic()))
    }
    const { counters } = await pair.run({ partitions: Array.from({ length: 16 }, (_, i) => i) })
    assert.deepEqual(ours.roots(), theirs.roots())
    assert.equal(counters.restarts, 0)
    assert.ok(pair.bytes < 20 * mebibyte, `${pair.bytes} bytes`)
  })
})

describe('large rows that are fetched', () => {
  test('are fetched by the next session after their stream has broken', async () => {
    const { ours, theirs, pair } = largeRows(1, 12 * mebibyte)
    const session = pair.start({ partitions: [0] })
    await pair.time.pass(6000)
    pair.breakLink()
    assert.equal((await pair.time.until(session.ended)).end, 'failed')
    assert.equal((await pair.run({ partitions: [0] })).end, 'done')
    assert.deepEqual(ours.roots(), theirs.roots())
  })

  test('are sent once however long the peer takes to read them', async () => {
    const { ours, theirs, pair } = largeRows(250, 600)
    pair.theirBudget = () => new Promise((resolve) => pair.time.set(resolve, 20_000))
    await pair.run({ partitions: [0] })
    assert.deepEqual(ours.roots(), theirs.roots())
    assert.ok(pair.bytes < 250 * 600 * 1.5, `${pair.bytes} bytes`)
  })

  test('time out eventually even if the peer stays reachable', async () => {
    const { pair } = largeRows(1, 100)
    const { carry } = pair
    pair.carry = (direction, arrive, bytes) => {
      if (bytes === undefined || stepOf(direction, bytes) !== 'rows')
        carry(direction, arrive, bytes)
    }
    const beganMs = pair.time.monotonic()
    const { end } = await pair.run({ partitions: [0] })
    assert.equal(end, 'failed')
    const minutes = (pair.time.monotonic() - beganMs) / 60_000
    assert.ok(minutes < 3, `${minutes} minutes`)
  })

  test('arrive a few at a time, so that no response times out on a slow link', async () => {
    const { ours, theirs, pair } = largeRows(20, mebibyte)
    const answers = pair.sizes.response
    const { counters } = await pair.run({ partitions: [0] })
    assert.ok(Math.max(...answers) < 2 * mebibyte, `${Math.max(...answers)} bytes`)
    assert.deepEqual(ours.roots(), theirs.roots())
    assert.equal(counters.rowsReceived, 20)
    assert.equal(counters.restarts, 0)
  })

  test('arrive even if one row takes longer than the first timeout', async () => {
    for (const isOurs of [true, false]) {
      const { ours, theirs, pair } = largeRows(1, 12 * mebibyte)
      const asking = isOurs ? pair : slowPair(theirs, ours)
      const { end } = await asking.run({ partitions: [0] })
      assert.equal(end, 'done')
      assert.deepEqual(ours.roots(), theirs.roots())
    }
  })

  test('share a response if they fit', async () => {
    const { ours, theirs, pair } = largeRows(64, 3000)
    const { counters } = await pair.run({ partitions: [0] })
    assert.deepEqual(ours.roots(), theirs.roots())
    assert.equal(counters.roundTrips, 5)
  })
})
