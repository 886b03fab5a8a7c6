import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { decodeForeignObject } from '../../../storage/versions/object-codec.ts'
import { keyOf, MemoryReplica, version } from './memory-replica.ts'
import { Pair, stepOf } from './pair.ts'

const numbers = (count: number) => Array.from({ length: count }, (_, i) => i)

describe('a session with many rows to ship', () => {
  test('proves no partition that has rows left after a lost response', async () => {
    const [ours, theirs] = [new MemoryReplica(256), new MemoryReplica(256)]
    for (const i of numbers(5000)) {
      const row = [version('n1', [], { value: Buffer.alloc(3500, i) })]
      ours.set(keyOf('b', `key ${i}`), row)
      if (i % 2 === 0) theirs.set(keyOf('b', `key ${i}`), row)
    }
    const pair = new Pair(ours, theirs)
    let isLost = false
    pair.breaks = (direction, bytes) => {
      isLost ||= direction === 'response' && stepOf(direction, bytes) === 'rows'
      return isLost
    }
    const { partitions } = await pair.run({ partitions: numbers(256) })
    assert.ok(isLost)
    const [here, there] = [ours.roots(), theirs.roots()]
    for (const [partition, { verdict }] of partitions) {
      if (verdict === 'equal') assert.equal(here[partition], there[partition], `${partition}`)
    }
  })

  test('opens its partitions in several passes if their roots would not fit one message', async () => {
    const [ours, theirs] = [new MemoryReplica(8192), new MemoryReplica(8192)]
    for (const i of numbers(100)) theirs.set(keyOf('b', `key ${i}`), [version('n1')])
    const pair = new Pair(ours, theirs)
    let mostRoots = 0
    pair.onRequest = (_, { step }) => {
      if (step.case === 'roots') mostRoots = Math.max(mostRoots, step.value.rootDigests.length / 8)
    }
    const { partitions } = await pair.run({ partitions: numbers(8192) })
    assert.equal(mostRoots, 4096)
    assert.ok(partitions.values().every(({ verdict }) => verdict === 'equal'))
    assert.equal(ours.size, 100)
  })

  test('ships each quarantined row once', async () => {
    const [ours, theirs] = [new MemoryReplica(16), new MemoryReplica(16)]
    for (const i of numbers(2000)) {
      const row = [version('n1')]
      for (const side of [ours, theirs]) side.set(keyOf('b', `live ${i}`), row)
    }
    const deleted = 5000
    for (const i of numbers(deleted)) theirs.set(keyOf('b', `deleted ${i}`), [version('n1')])
    ours.judge = ({ object }) => {
      return { kind: 'quarantined', dots: decodeForeignObject(object).map(({ dot }) => dot) }
    }
    const { counters } = await new Pair(ours, theirs).run({ partitions: numbers(16) })
    assert.equal(counters.rowsReceived, deleted)
    assert.equal(theirs.size, 2000)
  })

  test('lists each leaf only a few times, however many of its rows are fetched', async () => {
    const [ours, theirs] = [new MemoryReplica(1), new MemoryReplica(1)]
    for (const i of numbers(15_000)) {
      const row = [version('n1')]
      theirs.set(keyOf('b', `key ${i}`), row)
      if (i % 6 === 0) ours.set(keyOf('b', `key ${i}`), row)
    }
    let listed = 0
    const list = theirs.list.bind(theirs)
    theirs.list = (partition, leaves) => {
      listed += leaves.length
      return list(partition, leaves)
    }
    await new Pair(ours, theirs).run({ partitions: [0] })
    assert.deepEqual(ours.roots(), theirs.roots())
    assert.ok(listed <= 4 * 1024, `${listed} leaves`)
  })

  test('proves and releases equal partitions long before it ends', async () => {
    const [ours, theirs] = [new MemoryReplica(16), new MemoryReplica(16)]
    for (const i of numbers(20_000)) {
      const key = keyOf('b', `key ${i}`)
      const isMissing = ours.trees.leafOf(key).partition === 3
      const row = [version('n1', [], { value: Buffer.alloc(isMissing ? 10_000 : 1) })]
      theirs.set(key, row)
      if (!isMissing) ours.set(key, row)
    }
    const pair = new Pair(ours, theirs)
    pair.theirBudget = () => new Promise((resolve) => pair.time.set(resolve, 3900))
    const settled: number[] = []
    const session = pair.start({
      partitions: numbers(16),
      onReleased: (outcomes) => settled.push(...outcomes.keys())
    })
    await pair.time.pass(12_000)
    assert.equal(pair.theirLocks.held, 1)
    assert.equal(pair.ourLocks.held, 1)
    assert.deepEqual(
      settled,
      numbers(16).filter((partition) => partition !== 3)
    )
    session.cancel('paused')
    const { partitions } = await pair.time.until(session.ended)
    const equal = [...partitions.values()].filter(({ verdict }) => verdict === 'equal')
    assert.equal(equal.length, 15)
  })

  for (const isOurs of [true, false]) {
    for (const { rows, bytes } of [
      { rows: 2000, bytes: 10_000 },
      { rows: 200, bytes: 100_000 }
    ]) {
      test(`proves the partitions of a new disk as they fill (ours: ${isOurs}, ${rows} rows)`, async () => {
        const { pair, empty, full } = newDisk({ isOurs, rows, bytes })
        const session = pair.start({ partitions: numbers(16) })
        // A pass takes 30 seconds, and then finishes the four fills that are in flight.
        for (let seconds = 0; seconds < 130 && provenIn(empty) === 0; seconds += 10)
          await pair.time.pass(10_000)
        const proven = provenIn(empty)
        assert.ok(proven > 0 && proven < 8, `${proven} proven`)
        assert.equal(pair.theirLocks.held, 16 - proven)
        const { end, counters } = await pair.time.until(session.ended)
        assert.equal(end, 'done')
        assert.deepEqual(empty.roots(), full.roots())
        assert.equal(counters.rowsReceived + counters.rowsSent, rows)
        assert.equal(counters.differences, rows)
        assert.equal(counters.rowsToShip, 0)
      })
    }

    test(`also does so while clients write (ours: ${isOurs})`, async () => {
      const rows = 4000
      const { pair, empty, full } = newDisk({ isOurs, rows, bytes: 10_000 })
      const session = pair.start({ partitions: numbers(16) })
      await pair.time.pass(20_000)
      for (const i of numbers(200)) {
        const row = [version('n1')]
        for (const side of [empty, full]) side.set(keyOf('b', `new ${i}`), row)
      }
      const seen = new Set<number>()
      while (provenIn(empty) < 16) {
        seen.add(provenIn(empty))
        await pair.time.pass(10_000)
      }
      assert.ok(seen.size > 3, `proven at a time: ${[...seen]}`)
      const { end, counters } = await pair.time.until(session.ended)
      assert.equal(end, 'done')
      assert.deepEqual(empty.roots(), full.roots())
      assert.ok(counters.rowsReceived + counters.rowsSent <= rows + 200)
      assert.equal(counters.rowsToShip + counters.leavesToCompare, 0)
    })
  }
})

const provenIn = ({ proofs }: MemoryReplica) =>
  proofs.flatMap(({ partitions }) => partitions).length

/** Each request takes almost four seconds. */
function newDisk(disk: {
  readonly isOurs: boolean
  readonly rows: number
  readonly bytes: number
}) {
  const [empty, full] = [new MemoryReplica(16), new MemoryReplica(16)]
  for (const i of numbers(disk.rows)) {
    full.set(keyOf('b', `key ${i}`), [version('n1', [], { value: Buffer.alloc(disk.bytes, i) })])
  }
  const pair = disk.isOurs ? new Pair(empty, full) : new Pair(full, empty)
  const budget = () => new Promise<void>((resolve) => pair.time.set(resolve, 3900))
  pair.theirBudget = budget
  pair.ourBudget = budget
  return { pair, empty, full }
}
