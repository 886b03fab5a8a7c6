import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { decodeRequest, fetchesRows } from '../../../repair/anti-entropy/messages.ts'
import {
  ResponseCache,
  staleResponse
} from '../../../repair/anti-entropy/responder/response-cache.ts'
import { keyOf, MemoryReplica, version } from './memory-replica.ts'
import { Pair, StillTime } from './pair.ts'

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
  const pair = new Pair(ours, theirs)
  return { ours, theirs, pair, answers: slowDown(pair) }
}

function slowPair(ours: MemoryReplica, theirs: MemoryReplica): Pair {
  const pair = new Pair(ours, theirs)
  slowDown(pair)
  return pair
}

/** Delays responses by one second per MiB, and returns their sizes. */
function slowDown(pair: Pair): number[] {
  const sizes: number[] = []
  const deliver = pair.deliver.bind(pair)
  pair.deliver = (body, respond) =>
    deliver(body, (answer) => {
      const bytes = answer.kind === 'antiEntropyReply' ? answer.payload.length : 0
      sizes.push(bytes)
      pair.time.set(() => respond(answer), (1000 * bytes) / mebibyte)
    })
  return sizes
}

/** Limits the bandwidth of the bulk channel in each direction. */
function narrow(pair: Pair, bytesPerSecond: number): { bytes: number } {
  const carried = { bytes: 0 }
  const carrier = () => {
    let freeMs = 0
    return (bytes: number, arrive: () => void) => {
      carried.bytes += bytes
      freeMs = Math.max(freeMs, pair.time.monotonic()) + (1000 * bytes) / bytesPerSecond
      pair.time.set(arrive, freeMs - pair.time.monotonic())
    }
  }
  const [there, back] = [carrier(), carrier()]
  const deliver = pair.deliver.bind(pair)
  pair.deliver = (body, respond, channel) => {
    if (channel === 'small') return deliver(body, respond)
    there(body.payload.length, () =>
      deliver(body, (answer) => {
        const bytes = answer.kind === 'antiEntropyReply' ? answer.payload.length : 0
        back(bytes, () => respond(answer))
      })
    )
  }
  return carried
}

describe('a large row on a slow link', () => {
  for (const way of ['there', 'back'] as const) {
    test(`is sent once, however long it takes (${way})`, async () => {
      const { ours, theirs } = largeRows(1, 12 * mebibyte)
      const pair = way === 'back' ? new Pair(ours, theirs) : new Pair(theirs, ours)
      const carried = narrow(pair, mebibyte / 5)
      const { end, counters } = await pair.run({ partitions: [0] })
      assert.equal(end, 'done')
      assert.deepEqual(ours.roots(), theirs.roots())
      assert.equal(counters.restarts, 0)
      assert.ok(carried.bytes < 13 * mebibyte, `${carried.bytes} bytes`)
    })
  }

  test('does not time out the requests behind it', async () => {
    const [ours, theirs] = [new MemoryReplica(16), new MemoryReplica(16)]
    for (let i = 0; i < 60; i++) {
      const value = Buffer.alloc(i === 7 ? 8 * mebibyte : 150_000, i)
      ours.set(keyOf('b', `key ${i}`), [version('n1', [], { value })])
    }
    const pair = new Pair(ours, theirs)
    const carried = narrow(pair, 200_000)
    let freeMs = 0
    pair.ourBudget = () => {
      freeMs = Math.max(freeMs, pair.time.monotonic()) + 2900
      return new Promise((resolve) => pair.time.set(resolve, freeMs - pair.time.monotonic()))
    }
    const { counters } = await pair.run({ partitions: Array.from({ length: 16 }, (_, i) => i) })
    assert.deepEqual(ours.roots(), theirs.roots())
    assert.equal(counters.restarts, 0)
    assert.ok(carried.bytes < 20 * mebibyte, `${carried.bytes} bytes`)
  })
})

describe('large rows that are fetched', () => {
  test('are resent at once after their connection breaks', async () => {
    const { ours, theirs, pair, answers } = largeRows(1, 12 * mebibyte)
    const session = pair.start({ partitions: [0] })
    await pair.time.pass(6000)
    const brokeMs = pair.time.monotonic()
    pair.breakLink()
    await pair.time.until(session.ended)
    assert.deepEqual(ours.roots(), theirs.roots())
    assert.equal(answers.filter((bytes) => bytes > mebibyte).length, 2)
    assert.ok(pair.time.monotonic() < brokeMs + 15_000, `${pair.time.monotonic() - brokeMs} ms`)
  })

  test('are sent once if a retry arrives while the peer reads them', async () => {
    const { ours, theirs, pair, answers } = largeRows(250, 600)
    pair.theirBudget = () => new Promise((resolve) => pair.time.set(resolve, 3900))
    await pair.run({ partitions: [0] })
    assert.deepEqual(ours.roots(), theirs.roots())
    const bytes = answers.reduce((a, b) => a + b, 0)
    assert.ok(bytes < 250 * 600 * 1.5, `${bytes} bytes`)
  })

  test('time out eventually even if the peer stays reachable', async () => {
    const { pair } = largeRows(1, 100)
    const deliver = pair.deliver.bind(pair)
    pair.deliver = (body, respond) => {
      if (!fetchesRows(decodeRequest(body).step)) deliver(body, respond)
    }
    const beganMs = pair.time.monotonic()
    const { end } = await pair.run({ partitions: [0] })
    assert.equal(end, 'failed')
    const hours = (pair.time.monotonic() - beganMs) / 3_600_000
    assert.ok(hours < 1.1, `${hours} hours`)
  })

  test('arrive a few at a time, so that no response times out on a slow link', async () => {
    const { ours, theirs, pair, answers } = largeRows(20, mebibyte)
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

describe('the response cache', () => {
  /** Delivers a request and returns how it was answered. */
  async function deliver(cache: ResponseCache, number: number, bytes: number | 'fails' = 1) {
    let result = 'cached'
    const respond = (frame: object) => {
      if (frame === staleResponse) result = 'stale'
    }
    await cache.handle({ number, fetchesRows: false, connection: {}, respond }, async () => {
      result = 'executed'
      if (bytes === 'fails') throw new Error('the disk failed')
      return { kind: 'antiEntropyReply', payload: Buffer.alloc(bytes) }
    })
    return result
  }

  test('keeps the latest response of each lane, whatever its size', async () => {
    const cache = new ResponseCache(new StillTime())
    for (const number of [1, 2, 3, 4, 5]) await deliver(cache, number, 9 * mebibyte)
    assert.equal(await deliver(cache, 1), 'stale')
    for (const number of [2, 3, 4, 5]) assert.equal(await deliver(cache, number), 'cached')
  })

  test('executes an overtaken request exactly once', async () => {
    const cache = new ResponseCache(new StillTime())
    await deliver(cache, 1)
    for (let number = 3; number < 40; number++) await deliver(cache, number)
    assert.equal(await deliver(cache, 1), 'stale')
    assert.equal(await deliver(cache, 2), 'executed')
    for (let number = 40; number < 80; number++) await deliver(cache, number)
    assert.equal(await deliver(cache, 2), 'stale')
  })

  test('executes a failed request again, even after many others', async () => {
    const cache = new ResponseCache(new StillTime())
    await deliver(cache, 1, 'fails')
    for (let number = 2; number < 40; number++) await deliver(cache, number)
    assert.equal(await deliver(cache, 1), 'executed')
  })
})
