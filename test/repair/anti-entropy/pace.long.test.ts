import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { TokenBucket } from '../../../repair/pacing/token-bucket.ts'
import { keyOf, MemoryReplica, replicaWith, version } from './memory-replica.ts'
import { Pair } from './pair.ts'

const partitions = Array.from({ length: 16 }, (_, p) => p)
const rows = 3000

describe('the bytes that a session moves', () => {
  test('are charged to the budget at their actual size', async () => {
    const pair = new Pair(new MemoryReplica(), replicaWith(rows))
    const { counters } = await pair.run({ partitions })
    const taken = pair.budgets.reduce((sum, bytes) => sum + bytes, 0)
    // Both sides charge the rows, and the receiver also the messages that announce them.
    const beyondRows = taken - 2 * counters.dataBytesReceived
    assert.ok(beyondRows >= 0 && beyondRows <= counters.indexBytes, `${beyondRows} bytes`)
  })

  test('are charged when the initiator pushes them in small messages', async () => {
    const pair = new Pair(replicaWith(100), new MemoryReplica())
    const { counters } = await pair.run({ partitions })
    const taken = pair.budgets.reduce((sum, bytes) => sum + bytes, 0)
    assert.equal(counters.rowsSent, 100)
    assert.ok(taken >= counters.dataBytesSent, `${taken} of ${counters.dataBytesSent} bytes`)
  })

  test('wait for a paused peer for a limited time', async () => {
    const sides = [replicaWith(rows), withUpdates()]
    for (const [theirs, pauseMs] of sides.flatMap((side) => [
      [side, 8000] as const,
      [side, 120_000] as const
    ])) {
      const ours =
        theirs.get(keyOf('b', 'key 0')).length === 1 ? new MemoryReplica() : replicaWith(rows)
      const pair = new Pair(ours, theirs)
      const { promise, resolve } = Promise.withResolvers<void>()
      pair.theirBudget = () => promise
      const began = pair.time.now()
      const running = pair.start({ partitions })
      pair.time.set(resolve, pauseMs)
      const { end, reason } = await pair.time.until(running.ended)
      const tookMs = pair.time.now() - began
      if (pauseMs > 60_000) {
        assert.deepEqual(
          [end, reason],
          ['busy', 'n2: it ships no rows because its repair is paused']
        )
        assert.ok(tookMs < 40_000, `${tookMs} ms`)
      } else {
        assert.equal(end, 'done', reason)
        assert.ok(tookMs >= pauseMs)
        assert.deepEqual(ours.roots(), theirs.roots())
      }
    }
  })
})

describe('under client load', () => {
  test('only the leaves written between the two snapshots are compared', async () => {
    const [ours, theirs] = [new MemoryReplica(256), new MemoryReplica(256)]
    const pair = new Pair(ours, theirs)
    pair.requestsPerSecond = 1000
    const beganMs = pair.time.now()
    let written = 0
    const inTransit: (() => void)[] = []
    const deliver = () => {
      for (const write of inTransit.splice(0)) write()
    }
    // A write each millisecond. It reaches the initiator only before a listing, or its leaf would not be listed at all.
    const goOn = () => {
      for (; written < pair.time.now() - beganMs; written++) {
        const key = keyOf('b', `key ${written}`)
        const versions = [version('n1', [], { timeMs: pair.time.now() })]
        theirs.put(key, versions)
        inTransit.push(() => ours.put(key, versions))
      }
    }
    await pair.time.pass(3000)
    goOn()
    deliver()
    let copyMs = 0
    for (const side of [ours, theirs]) {
      side.onCall = (name) => {
        goOn()
        if (name === 'list') deliver()
        if (name !== 'snapshots') return
        pair.time.work(1)
        copyMs++
      }
    }
    const { end, counters } = await pair.run({
      partitions: Array.from({ length: 256 }, (_, p) => p)
    })
    assert.equal(end, 'done')
    assert.equal(counters.differences, 0)
    assert.ok(counters.leavesCompared > 0, 'some were written to between the copies')
    // A leaf whose rows match is compared once more, with whole digests.
    const leaves = counters.leavesCompared / 2
    assert.ok(leaves <= copyMs, `${leaves} in ${copyMs} ms`)
  })
})

describe('while repair is paused', () => {
  function paused(pair: Pair): TokenBucket {
    const bucket = new TokenBucket({ clock: pair.time, timers: pair.time }, 1000)
    bucket.setRate(0)
    return bucket
  }

  test('sessions that are cancelled while they wait consume no budget', async () => {
    const pair = new Pair(replicaWith(rows), replicaWith(rows / 2))
    const bucket = paused(pair)
    pair.ourBudget = (bytes, _peer, isWanted) => bucket.take(bytes, isWanted)
    for (let i = 0; i < 3; i++) {
      const running = pair.start({ partitions })
      await pair.time.pass(10_000)
      assert.equal(bucket.waiting, 1)
      running.cancel('paused')
      await pair.time.until(running.ended)
    }
    bucket.setRate(1000)
    await pair.time.until(bucket.take(1))
    assert.equal(bucket.takenBytes, 1)
  })

  test('abandoned requests of peers leave no reservation behind', async () => {
    for (const [ours, theirs] of [
      [new MemoryReplica(), replicaWith(rows)],
      [replicaWith(rows), withUpdates()]
    ] as const) {
      const pair = new Pair(ours, theirs)
      const bucket = paused(pair)
      pair.theirBudget = (bytes, _peer, isWanted) => bucket.take(bytes, isWanted)
      for (let i = 0; i < 3; i++) assert.equal((await pair.run({ partitions })).end, 'busy')
      await pair.time.pass(1000)
      void bucket.take(1)
      assert.equal(bucket.waiting, 1)
    }
  })
})

/** Returns a replica in which some rows have a second version. */
function withUpdates(): MemoryReplica {
  const side = replicaWith(rows)
  for (let i = 0; i < 50; i++) side.put(keyOf('b', `key ${i}`), [version('n2')])
  return side
}

describe('the rows left to ship', () => {
  test('are known from the start if one side is empty, and fall to zero', async () => {
    for (const [ours, theirs] of [
      [new MemoryReplica(), replicaWith(rows)],
      [replicaWith(rows), new MemoryReplica()]
    ] as const) {
      const pair = new Pair(ours, theirs)
      let most = 0
      const running = pair.start({ partitions })
      pair.onRequest = () => {
        const { rowsToShip, rowsSent, rowsReceived } = running.counters
        most = Math.max(most, rowsToShip)
        if (most > 0) assert.ok(rowsToShip + rowsSent + rowsReceived <= rows)
      }
      await pair.time.until(running.ended)
      assert.ok(most > rows * 0.8, `${most} of ${rows} rows were expected`)
      assert.equal(running.counters.rowsToShip, 0)
    }
  })
})
