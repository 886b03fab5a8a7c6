import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { leavesPerPartition, vectorEntriesMax } from '../../../core/limits.ts'
import { makePair } from '../../../repair/tombstones/replica-proofs.ts'
import {
  decodeTable,
  encodeTable,
  packTable,
  type ReportTable
} from '../../../repair/tombstones/report-table.ts'
import {
  encodeWatermark,
  ended,
  nameOfWatermark,
  type WatermarkVector
} from '../../../repair/tombstones/watermark-vector.ts'
import { Watermarks } from '../../../repair/tombstones/watermarks.ts'
import { type ListChange, WatermarkStore } from '../../../storage/rows/watermark-store.ts'
import type { Version } from '../../../storage/versions/version.ts'
import { type Actor, makeActor } from '../../../storage/versions/version-vector.ts'
import { memoryDatabase } from '../../storage/open-store.ts'
import { openReplica } from '../open-replica.ts'

const incarnation = 'incarn.1'
const actor = makeActor(incarnation, 1)
const all = [0, 1, 2, 3]

const tableOf = (upTo: number, lower: [number, number][] = []): ReportTable =>
  new Map([[incarnation, { member: 'n1', upTo, lower: new Map(lower) }]])

const vectorOf = (counter: number): WatermarkVector => new Map([[incarnation, counter]])

function open(selfId: string, replicas: readonly string[] = ['n1', 'n2', 'n3']) {
  const changes: ListChange[] = []
  const level: number[] = []
  const watermarks = new Watermarks({
    isLiving: () => true,
    isChanging: () => false,
    isRingUnknown: () => false,
    selfId,
    partitions: all.length,
    replicasOf: (partition) => (partition === 3 ? ['n7', 'n8', 'n9'] : replicas),
    onChange: (change) => {
      if (change !== 'table' && 'list' in change) changes.push(change)
    },
    countedRegionOf: () => '',
    onInSync: (partition) => level.push(partition),
    flush() {}
  })
  return { watermarks, changes, level }
}

/** Proves the pairs of three replicas, as n1 learns of it. */
function proveAll(watermarks: Watermarks, table: ReportTable): void {
  watermarks.noteProof(all, 'n2', table)
  watermarks.noteProof(all, 'n3', table)
  watermarks.hearProof({ pair: makePair('n3', 'n2'), table, partitions: all })
}

const versionOf = (counter: number, causalContext: readonly [Actor, number][] = []): Version => ({
  dot: { actor, counter },
  causalContext: new Map(causalContext),
  tombstone: true,
  contentType: '',
  meta: [],
  timeMs: 1000,
  expiresAtMs: 0,
  size: 0,
  value: null,
  contentHash: Buffer.alloc(16)
})

describe('a partition is in sync', () => {
  test('once it was equal with every other replica since the last damage', () => {
    const { watermarks, level } = open('n1')
    watermarks.noteProof([0, 1], 'n2', tableOf(7))
    watermarks.hearProof({ pair: makePair('n3', 'n2'), table: tableOf(7), partitions: all })
    assert.deepEqual(level, [], 'both nodes may have lost the same rows')
    watermarks.markDamaged(1)
    watermarks.noteProof([0, 1, 3], 'n3', tableOf(7))
    assert.deepEqual(level, [0])
  })

  test('if there is no other replica', () => {
    const { watermarks, level } = open('n1', ['n1'])
    watermarks.reevaluate()
    assert.deepEqual(level, [0, 1, 2])
  })
})

describe('a watermark', () => {
  test('is voided by damage, along with the proofs of this node', () => {
    const { watermarks, changes } = open('n1')
    proveAll(watermarks, tableOf(7))
    changes.length = 0
    watermarks.markDamaged(0)
    assert.equal(watermarks.vector(0).size, 0)
    assert.equal(watermarks.floor(0).size, 0)
    assert.equal(watermarks.atOrBelow(1, { actor, counter: 7 }), true, 'only of this partition')
    assert.deepEqual(
      changes.map(({ list }) => list),
      ['doubt', 'kept n1 n2', 'proof n1 n2', 'kept n1 n3', 'proof n1 n3', 'watermark']
    )
    // Only this node's own sessions with each peer restore it.
    watermarks.hearProof({ pair: makePair('n2', 'n3'), table: tableOf(9), partitions: [0] })
    assert.equal(watermarks.vector(0).size, 0)
    watermarks.noteProof([0], 'n2', tableOf(9))
    watermarks.noteProof([0], 'n3', tableOf(9))
    assert.equal(watermarks.atOrBelow(0, { actor, counter: 9 }), true)
  })

  test('loses prepared proofs to damage too', () => {
    const { watermarks } = open('n1')
    watermarks.noteProof(all, 'n3', tableOf(6))
    watermarks.prepareProof(all, 'n2', tableOf(6))
    watermarks.markDamaged(0)
    assert.equal(watermarks.floor(0).size, 0)
    assert.deepEqual(new Map(watermarks.floor(1)), vectorOf(6))
  })

  test('is not restored by one peer, which may have lost the same row', () => {
    const { watermarks } = open('n1')
    proveAll(watermarks, tableOf(7))
    watermarks.markDamaged(0)
    watermarks.ofPeers.hear(0, vectorOf(7))
    assert.equal(watermarks.ofPeers.isBehind(0), false, 'damage is no reason to answer no reads')
    watermarks.noteProof([0], 'n2', tableOf(8))
    watermarks.join(0, vectorOf(7), tableOf(8))
    assert.equal(watermarks.vector(0).size, 0)
    watermarks.noteProof([0], 'n3', tableOf(8))
    watermarks.join(0, vectorOf(7), tableOf(8))
    assert.equal(watermarks.atOrBelow(0, { actor, counter: 7 }), true)
    assert.equal(watermarks.ofPeers.isBehind(0), false)
  })

  test('of a peer that combines proofs from before and after the damage does not block reads', () => {
    const { watermarks } = open('n1')
    watermarks.noteProof([0], 'n2', tableOf(5))
    watermarks.noteProof([0], 'n3', tableOf(7))
    watermarks.markDamaged(0)
    // n3 is down from now on, and n2 knows its proof with n1.
    watermarks.prepareProof([0], 'n2', tableOf(9))
    watermarks.noteProof([0], 'n2', tableOf(9))
    watermarks.ofPeers.hear(0, vectorOf(7))
    assert.equal(watermarks.ofPeers.isBehind(0), false)
    watermarks.ofPeers.hear(0, vectorOf(8))
    assert.equal(watermarks.ofPeers.isBehind(0), true, 'it was never proven equal to n3 that far')
  })

  test('of such a peer does not block reads after a restart either', async () => {
    const database = await memoryDatabase()
    const { watermarks, settle } = await openReplica(database)
    watermarks.noteProof([0], 'n2', tableOf(5))
    watermarks.noteProof([0], 'n3', tableOf(7))
    watermarks.markDamaged(0)
    await settle()
    const { watermarks: restarted } = await openReplica(database)
    restarted.prepareProof([0], 'n2', tableOf(9))
    restarted.noteProof([0], 'n2', tableOf(9))
    restarted.ofPeers.hear(0, vectorOf(7))
    assert.equal(restarted.ofPeers.isBehind(0), false)
    restarted.ofPeers.hear(0, vectorOf(8))
    assert.equal(restarted.ofPeers.isBehind(0), true, 'it was never proven equal to n3 that far')
  })

  test('is cheap to void once for each leaf of a partition', () => {
    const partitions = 4096
    const replicasOf = () => ['n1', 'n2', 'n3']
    const watermarks = new Watermarks({
      isLiving: () => true,
      isChanging: () => false,
      isRingUnknown: () => false,
      selfId: 'n1',
      partitions,
      replicasOf,
      onChange: () => {},
      countedRegionOf: () => '',
      onInSync() {},
      flush() {}
    })
    const each = Array.from({ length: partitions }, (_, partition) => partition)
    for (const peer of ['n2', 'n3']) watermarks.noteProof(each, peer, tableOf(7))
    const before = process.cpuUsage()
    for (let leaf = 0; leaf < leavesPerPartition; leaf++) watermarks.markDamaged(0)
    const { user, system } = process.cpuUsage(before)
    assert.ok(user + system < 500_000, `it took ${user + system} microseconds`)
  })

  test('stays voided across a restart', async () => {
    const database = await memoryDatabase()
    const { watermarks, settle } = await openReplica(database)
    for (const peer of ['n2', 'n3']) watermarks.noteProof([0], peer, tableOf(7))
    watermarks.hearProof({ pair: makePair('n2', 'n3'), table: tableOf(7), partitions: [0] })
    watermarks.markDamaged(0)
    await settle()
    const { watermarks: restarted } = await openReplica(database)
    restarted.ofPeers.hear(0, vectorOf(7))
    assert.equal(restarted.ofPeers.isBehind(0), false, 'it is the same disk')
    restarted.noteProof([0], 'n2', tableOf(8))
    restarted.join(0, vectorOf(7), tableOf(8))
    assert.equal(restarted.vector(0).size, 0, 'the two may have lost the same')
    restarted.noteProof([0], 'n3', tableOf(8))
    restarted.join(0, vectorOf(7), tableOf(8))
    assert.equal(restarted.atOrBelow(0, { actor, counter: 7 }), true)
  })

  test('of an old and damaged disk is behind until a session ends equal', () => {
    for (const isHeardFirst of [true, false]) {
      const { watermarks } = open('n1')
      proveAll(watermarks, tableOf(3))
      if (isHeardFirst) watermarks.ofPeers.hear(0, vectorOf(7))
      watermarks.markDamaged(0)
      watermarks.ofPeers.hear(0, vectorOf(7))
      assert.equal(
        watermarks.ofPeers.isBehind(0),
        true,
        'peers have collected versions that this node may hold'
      )
      watermarks.markDamaged(0)
      assert.equal(watermarks.ofPeers.isBehind(0), true, 'further damage changes nothing')
      watermarks.noteProof([0], 'n2', tableOf(8))
      watermarks.join(0, vectorOf(7), tableOf(8))
      assert.equal(watermarks.ofPeers.isBehind(0), false)
      assert.equal(watermarks.vector(0).size, 0, 'a missing version is still no evidence')
    }
  })

  test('still gets newer reports of known incarnations if the table is full', () => {
    const { watermarks } = open('n1')
    const settled = (from: number, count: number): ReportTable => {
      const names = Array.from({ length: count }, (_, i) => String(from + i).padStart(8, '0'))
      return new Map(names.map((name) => [name, { member: 'n2', upTo: ended, lower: new Map() }]))
    }
    watermarks.reports.learn(tableOf(7))
    watermarks.reports.learn(settled(0, 40_000))
    watermarks.reports.learn(settled(40_000, 40_000))
    watermarks.reports.learn(tableOf(9))
    const table = decodeTable(encodeTable(watermarks.reports.table))
    assert.equal(table.size, vectorEntriesMax)
    assert.equal(table.get(incarnation)?.upTo, 9)
  })

  test('of a sole replica is not voided', () => {
    const { watermarks } = open('n1', ['n1'])
    watermarks.reports.learn(tableOf(7))
    watermarks.markDamaged(0)
    assert.equal(watermarks.atOrBelow(0, { actor, counter: 7 }), true)
  })

  test('rises once the last pair is proven, to what all pairs have proven', () => {
    const { watermarks } = open('n1')
    watermarks.noteProof(all, 'n2', tableOf(9))
    watermarks.noteProof(all, 'n3', tableOf(7))
    assert.equal(watermarks.atOrBelow(0, { actor, counter: 1 }), false)
    watermarks.hearProof({ pair: makePair('n2', 'n3'), table: tableOf(8), partitions: [0] })
    assert.equal(watermarks.atOrBelow(0, { actor, counter: 7 }), true)
    assert.equal(watermarks.atOrBelow(0, { actor, counter: 8 }), false)
    assert.equal(watermarks.atOrBelow(1, { actor, counter: 1 }), false, 'partition 1 is unproven')
    assert.equal(watermarks.atOrBelow(3, { actor, counter: 1 }), false, 'held by others')
  })

  test('stays below hinted writes and never falls', () => {
    const { watermarks } = open('n1')
    proveAll(watermarks, tableOf(9, [[2, 4]]))
    assert.equal(watermarks.atOrBelow(1, { actor, counter: 9 }), true)
    assert.equal(watermarks.atOrBelow(2, { actor, counter: 5 }), false)
    proveAll(watermarks, tableOf(3))
    assert.equal(watermarks.atOrBelow(1, { actor, counter: 9 }), true)
  })

  test('partitions share one vector, and one write to disk', () => {
    const { watermarks, changes } = open('n1')
    proveAll(watermarks, tableOf(9))
    assert.equal(watermarks.vector(0), watermarks.vector(1))
    const risen = changes.filter(({ list }) => list === 'watermark')
    assert.deepEqual(
      risen.map(({ partition }) => partition),
      [0, 1, 2]
    )
    assert.ok(risen.every(({ content }) => content === encodeWatermark(watermarks.vector(0))))
  })

  test('ignores relayed proofs about this node', () => {
    const { watermarks } = open('n1')
    watermarks.noteProof(all, 'n2', tableOf(9))
    for (const other of ['n1', 'n2']) {
      watermarks.hearProof({ pair: makePair('n3', other), table: tableOf(9), partitions: all })
    }
    assert.equal(watermarks.atOrBelow(0, { actor, counter: 1 }), false)
  })

  test('of a sole replica follows the reports', () => {
    const { watermarks } = open('n1', ['n1'])
    watermarks.reports.learn(tableOf(5))
    assert.equal(watermarks.atOrBelow(0, { actor, counter: 5 }), true)
  })

  test('adopts no more from a peer than the session has proven', () => {
    const { watermarks } = open('n1')
    watermarks.join(0, vectorOf(9), tableOf(6))
    assert.equal(watermarks.atOrBelow(0, { actor, counter: 6 }), true)
    assert.equal(watermarks.atOrBelow(0, { actor, counter: 7 }), false)
  })

  test('names the pairs and members that hold it up', () => {
    const { watermarks } = open('n1')
    watermarks.reports.learn(tableOf(9))
    watermarks.noteProof(all, 'n2', tableOf(8))
    const { pairsWithoutProof, laggingPairs } = watermarks.lag.pairsIn(0)
    assert.deepEqual(laggingPairs, [makePair('n1', 'n2')])
    assert.deepEqual(pairsWithoutProof, [makePair('n1', 'n3'), makePair('n2', 'n3')])
    assert.deepEqual(watermarks.lag.withoutReport(['n1', 'n2']), ['n2'])
  })
})

test('recent watermarks of peers stay available by name', () => {
  const { watermarks } = open('n1')
  const isNamed = (counter: number) =>
    watermarks.vectorNamed(nameOfWatermark(vectorOf(counter))) !== null
  for (let counter = 1; counter <= 200; counter++) {
    watermarks.ofPeers.hear(3, vectorOf(counter))
    watermarks.noteProof(all, 'n2', tableOf(counter))
    const isRecent = isNamed(counter) && isNamed(Math.max(1, counter - 10))
    assert.ok(isRecent, `${counter} were named, and the last ones are not known any more`)
  }
  assert.equal(isNamed(1), false, 'it was named longest ago')
})

describe('a tombstone', () => {
  test('is collectable once its dot and causal context are at or below the watermark', () => {
    const { watermarks } = open('n1')
    proveAll(watermarks, tableOf(5))
    const other = makeActor('incarn.2', 1)
    assert.equal(watermarks.collectable(0, versionOf(5, [[actor, 4]]), 0), true)
    assert.equal(watermarks.collectable(0, versionOf(6), 0), false)
    assert.equal(watermarks.collectable(0, versionOf(5, [[other, 1]]), 0), false)
    const live = { ...versionOf(5), tombstone: false, expiresAtMs: 2000 }
    assert.equal(watermarks.collectable(0, live, 1999), false)
    assert.equal(watermarks.collectable(0, live, 2000), true)
  })
})

describe('a node is behind', () => {
  test('if the watermark of a peer exceeds its own proofs', () => {
    const { watermarks } = open('n1')
    watermarks.noteProof(all, 'n2', tableOf(5))
    watermarks.noteProof(all, 'n3', tableOf(5))
    watermarks.ofPeers.hear(0, vectorOf(5))
    assert.equal(watermarks.ofPeers.isBehind(0), false, 'the peer has only concluded first')
    watermarks.ofPeers.hear(0, vectorOf(6))
    assert.equal(watermarks.ofPeers.isBehind(0), true)
    assert.equal(watermarks.ofPeers.isBehind(1), false)
  })

  test('not if the last answer of a prepared session was lost', () => {
    const { watermarks, changes } = open('n1')
    watermarks.noteProof(all, 'n3', tableOf(6))
    watermarks.prepareProof([0, 1], 'n2', tableOf(6))
    const saved = { list: 'prepared n1 n2', content: packTable(tableOf(6)) }
    assert.deepEqual(
      changes.slice(-2),
      [0, 1].map((partition) => ({ ...saved, partition }))
    )
    watermarks.ofPeers.hear(0, vectorOf(6))
    assert.equal(watermarks.ofPeers.isBehind(0), false)
    watermarks.ofPeers.hear(2, vectorOf(6))
    assert.equal(watermarks.ofPeers.isBehind(2), true, 'no proof was prepared for this partition')
    watermarks.hearProof({ pair: makePair('n2', 'n3'), table: tableOf(6), partitions: all })
    assert.equal(watermarks.vector(0).size, 0, 'it is no proof')
  })

  test('until a session ends equal', () => {
    const { watermarks } = open('n1')
    watermarks.ofPeers.hear(0, vectorOf(6))
    watermarks.join(0, vectorOf(6), tableOf(5))
    assert.equal(watermarks.ofPeers.isBehind(0), true)
    watermarks.join(0, vectorOf(6), tableOf(ended))
    assert.equal(watermarks.ofPeers.isBehind(0), false)
  })

  test('only in partitions that it holds', () => {
    const { watermarks } = open('n1')
    watermarks.ofPeers.hear(3, vectorOf(6))
    assert.equal(watermarks.ofPeers.isBehind(3), false)
  })
})

test('a floor that release 0.4.0 has stated still keeps the node from looking behind', async () => {
  const database = await memoryDatabase()
  const { store, settle } = await openReplica(database)
  new WatermarkStore(store, 1).saveLists([
    { list: 'stated', partition: 0, content: encodeWatermark(vectorOf(7)) }
  ])
  await settle()
  // The second start finds the floor in its present form.
  for (const start of [1, 2]) {
    const replica = await openReplica(database)
    replica.watermarks.ofPeers.hear(0, vectorOf(7))
    assert.equal(replica.watermarks.ofPeers.isBehind(0), false, `start ${start}`)
    await replica.settle()
  }
})
