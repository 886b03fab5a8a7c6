import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { compareBytes } from '../../../core/bytes.ts'
import type { SessionReplica } from '../../../repair/anti-entropy/anti-entropy-replica.ts'
import type { ShippedRow } from '../../../repair/anti-entropy/session-ports.ts'
import { partitionOf } from '../../../ring/ring-position.ts'
import { keyOf, MemoryReplica, replicaWith, version } from './memory-replica.ts'
import { Pair } from './pair.ts'

const partitions = Array.from({ length: 16 }, (_, p) => p)
const rows = 2000

/** An empty replica that ingests slowly. Each partition arrives as one message. */
class SlowReplica extends MemoryReplica {
  /** The partition of each ingested batch. */
  readonly taken: number[] = []
  work: (partition: number) => Promise<void> = () => Promise.resolve()
  /** Called for a few rows at a time. */
  othersAreAsked: () => Promise<void> | null = () => null

  override async receive(
    arriving: readonly ShippedRow[],
    peer: string,
    isWanted: () => boolean
  ): ReturnType<SessionReplica['receive']> {
    const [first] = arriving
    assert.ok(first)
    const partition = partitionOf(first.key.ringPosition, this.partitionCount)
    this.taken.push(partition)
    await this.work(partition)
    const outcomes = await super.receive(arriving, peer, isWanted)
    const asked = this.othersAreAsked()
    return asked === null ? outcomes : outcomes.map((outcome) => asked.then(() => outcome))
  }
}

class OrderedReplica extends MemoryReplica {
  /** The number of rows that arrived after a greater key. */
  outOfOrder = 0
  #last: Buffer = Buffer.alloc(0)

  override receive(
    arriving: readonly ShippedRow[],
    peer: string,
    isWanted: () => boolean
  ): ReturnType<SessionReplica['receive']> {
    for (const { key } of arriving) {
      if (compareBytes(key.row, this.#last) < 0) this.outOfOrder++
      else this.#last = key.row
    }
    return super.receive(arriving, peer, isWanted)
  }
}

describe('messages with rows', () => {
  test('are ingested one at a time', async () => {
    const ours = new SlowReplica()
    const theirs = replicaWith(rows)
    const pair = new Pair(ours, theirs)
    ours.work = () => new Promise<void>((resolve) => pair.time.set(resolve, 5))
    const { end, reason } = await pair.run({ partitions })
    assert.equal(end, 'done', reason)
    const runs = ours.taken.filter((partition, i) => partition !== ours.taken[i - 1])
    assert.equal(runs.length, partitions.length, `not one after the other: ${runs.join(' ')}`)
    assert.deepEqual(ours.roots(), theirs.roots())
  })

  test('wait for their peer checks together, and are proven only afterwards', async () => {
    const ours = new SlowReplica(1)
    const theirs = new MemoryReplica(1)
    for (let i = 0; i < rows; i++) theirs.set(keyOf('b', `key ${i}`), [version('n2')])
    const pair = new Pair(ours, theirs)
    const answered = Promise.withResolvers<void>()
    ours.othersAreAsked = () => answered.promise
    const running = pair.start({ partitions: [0] })
    await pair.time.pass(1000)
    assert.ok(ours.taken.length > 1, 'the first rows of a page do not hold the others up')
    assert.equal(ours.proofs.length, 0)
    answered.resolve()
    const { end, reason } = await pair.time.until(running.ended)
    assert.equal(end, 'done', reason)
    assert.deepEqual(ours.roots(), theirs.roots())
  })

  test('are read while earlier ones are written, but no further ahead than flow control allows', async () => {
    const ours = new SlowReplica(1)
    const theirs = new MemoryReplica(1)
    const value = Buffer.alloc(100_000)
    for (let i = 0; i < 200; i++) theirs.set(keyOf('b', `key ${i}`), [version('n2', [], { value })])
    const pair = new Pair(ours, theirs)
    const written = Promise.withResolvers<void>()
    ours.work = () => written.promise
    const running = pair.start({ partitions: [0] })
    await pair.time.pass(1000)
    const aheadMebibytes = pair.bytes / 2 ** 20
    assert.ok(aheadMebibytes > 3 && aheadMebibytes < 7, `${aheadMebibytes} MiB were sent`)
    written.resolve()
    await pair.time.until(running.ended)
    assert.deepEqual(ours.roots(), theirs.roots())
  })

  test('fill an empty replica in key order, whichever side initiates', async () => {
    for (const isBegunByEmpty of [true, false]) {
      const full = new MemoryReplica()
      const value = Buffer.alloc(1000)
      for (let i = 0; i < 6000; i++)
        full.set(keyOf('b', `key ${i}`), [version('n1', [], { value })])
      const empty = new OrderedReplica()
      const pair = isBegunByEmpty ? new Pair(empty, full) : new Pair(full, empty)
      const { end, reason } = await pair.run({ partitions })
      assert.equal(end, 'done', reason)
      assert.deepEqual(empty.roots(), full.roots())
      assert.equal(empty.outOfOrder, 0)
    }
  })
})
