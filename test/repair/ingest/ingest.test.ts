import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import * as fc from 'fast-check'
import { AnnealError } from '../../../core/errors.ts'
import { inlineValueBytesMax } from '../../../core/limits.ts'
import { makePair } from '../../../repair/tombstones/replica-proofs.ts'
import type { ReportTable } from '../../../repair/tombstones/report-table.ts'
import { TombstoneCollector } from '../../../repair/tombstones/tombstone-collector.ts'
import { WatermarkFacts } from '../../../repair/tombstones/watermark-facts.ts'
import { ended } from '../../../repair/tombstones/watermark-vector.ts'
import type { Database } from '../../../storage/rows/database.ts'
import { makeObjectKey } from '../../../storage/rows/keys.ts'
import type { Row } from '../../../storage/rows/row-codec.ts'
import { decodeObject, encodeObject } from '../../../storage/versions/object-codec.ts'
import type { Versions } from '../../../storage/versions/version.ts'
import { incarnationOf } from '../../../storage/versions/version-vector.ts'
import {
  keyOf,
  loaded,
  loadRow,
  loadValues,
  memoryDatabase,
  openStore,
  put,
  writeOf
} from '../../storage/open-store.ts'
import { causalHistories, statesOf } from '../../storage/versions/causal-history.ts'
import { expectMarks } from '../../support/expect-marks.ts'
import { silentLog } from '../../support/silent-log.ts'
import { type OpenedReplica, openReplica } from '../open-replica.ts'

const key = keyOf('k')

/** Versions that some other node has written. */
async function writtenElsewhere(...values: (string | null)[]): Promise<Versions> {
  const { store } = await openStore(await memoryDatabase())
  let versions: Versions = []
  for (const value of values) versions = put(store, key, writeOf(value)).result.versions
  return versions
}

/** Ingests an object once its row is loaded. */
function receive(
  { store, ingest }: OpenedReplica,
  ...object: Parameters<OpenedReplica['ingest']['receive']>
) {
  return loaded(store, object[0], () => ingest.receive(...object))
}

/** Raises the watermark above all writes of these versions' incarnations. */
function prove({ watermarks }: OpenedReplica, versions: Versions): ReportTable {
  const incarnations = versions.map(({ dot }) => incarnationOf(dot.actor))
  const table: ReportTable = new Map(
    incarnations.map((name) => [name, { member: 'n9', upTo: ended, lower: new Map() }])
  )
  watermarks.noteProof([0], 'n2', table)
  watermarks.noteProof([0], 'n3', table)
  watermarks.hearProof({ pair: makePair('n2', 'n3'), table, partitions: [0] })
  return table
}

test('a session proves nothing if an empty replica takes an old version from elsewhere meanwhile', async (t) => {
  expectMarks(t, 'an unchecked version voids the running sessions')
  const replica = await openReplica(await memoryDatabase())
  const { watermarks } = replica
  const [deleted, fresh] = [await writtenElsewhere('deleted'), await writtenElsewhere('fresh')]
  watermarks.ofPeers.hear(0, new Map(deleted.map(({ dot }) => [incarnationOf(dot.actor), ended])))
  const facts = new WatermarkFacts(watermarks)
  const provenAround = async (arriving: Versions) => {
    const table = facts.offers([0], 'n2')[0]?.name ?? ''
    await receive(replica, key, arriving, 'n9')
    return facts.prepareProof({ peer: 'n2', isOneWay: false, partitions: [0], table })
  }
  assert.deepEqual(await provenAround(fresh), [0], 'a new write')
  assert.deepEqual(await provenAround(deleted), [])
  assert.deepEqual(await provenAround(deleted), [0], 'the session has seen the version')
})

describe('a proven version that the replica lacks', () => {
  const prepared = async () => {
    const replica = await openReplica(await memoryDatabase())
    const versions = await writtenElsewhere('resurrected')
    prove(replica, versions)
    const floor = replica.watermarks.vector(0)
    return { replica, versions, floor }
  }

  test('is quarantined if the other replicas lack it too, and the sender is told', async () => {
    const { replica, versions, floor } = await prepared()
    replica.answers.set('n3', { vote: 'lacks', floor })
    const outcome = await receive(replica, key, versions, 'n2')
    assert.deepEqual(outcome, { kind: 'quarantined', dots: versions.map(({ dot }) => dot) })
    assert.equal(await loadRow(replica.store, key), null)
    const [entry] = await replica.quarantine.list(10)
    assert.equal(
      String((await replica.quarantine.get(entry?.id ?? ''))?.version.value),
      'resurrected'
    )
    assert.equal(entry?.from, 'n2')
    assert.equal(replica.ingest.counters.resurrections, 1)
  })

  test('is logged under the exact text of its key, even if that is not UTF-8', async (t) => {
    const warn = t.mock.method(silentLog, 'warn')
    const { replica, versions, floor } = await prepared()
    replica.answers.set('n3', { vote: 'lacks', floor })
    const binaryKey = makeObjectKey(Buffer.alloc(8), Buffer.from('bucket'), Buffer.of(0x6b, 0xff))
    await receive(replica, binaryKey, versions, 'n2')
    assert.partialDeepStrictEqual(warn.mock.calls.at(-1)?.arguments[0], { key: 'k\udcff' })
  })

  test('raises one alarm however often it arrives', async () => {
    const { replica, versions, floor } = await prepared()
    replica.answers.set('n3', { vote: 'lacks', floor })
    for (let i = 0; i < 3; i++) {
      const { kind } = await receive(replica, key, versions, 'n2')
      assert.equal(kind, 'quarantined')
    }
    assert.equal(replica.ingest.counters.resurrections, 1)
  })

  test('is recovered if another replica holds it', async () => {
    const { replica, versions, floor } = await prepared()
    replica.answers.set('n3', { vote: 'has', floor })
    assert.deepEqual(await receive(replica, key, versions, 'n2'), { kind: 'taken' })
    assert.deepEqual(await loadValues(replica.store, key), ['resurrected'])
    assert.equal(replica.ingest.counters.regained, 1)
  })

  test('is not accepted on the vote of a replica with an old disk', async () => {
    const { replica, versions } = await prepared()
    replica.answers.set('n3', { vote: 'has', floor: new Map() })
    const outcome = await receive(replica, key, versions, 'n2')
    assert.equal(outcome.kind, 'refused')
    assert.equal(await loadRow(replica.store, key), null)
  })

  test('is refused while a replica is unreachable', async () => {
    const { replica, versions, floor } = await prepared()
    replica.answers.set('n3', { vote: 'lacks', floor })
    assert.equal((await receive(replica, key, versions, null)).kind, 'refused')
    assert.equal(replica.quarantine.count, 0)
  })

  test('is refused and stays with the sender if the quarantine is full', async () => {
    const replica = await openReplica(await memoryDatabase(), 10)
    const versions = await writtenElsewhere('resurrected')
    prove(replica, versions)
    replica.answers.set('n3', { vote: 'lacks', floor: replica.watermarks.vector(0) })
    const outcome = await receive(replica, key, versions, 'n2')
    assert.equal(outcome.kind, 'refused')
    assert.match(outcome.kind === 'refused' ? outcome.reason : '', /quarantine is full/)
  })

  test('counts as quarantined if the full quarantine has it already', async () => {
    const replica = await openReplica(await memoryDatabase(), 400)
    const versions = await writtenElsewhere('resurrected')
    prove(replica, versions)
    replica.answers.set('n3', { vote: 'lacks', floor: replica.watermarks.vector(0) })
    // The sender may have crashed before it got the first answer.
    for (let i = 0; i < 2; i++) {
      const outcome = await receive(replica, key, versions, 'n2')
      assert.deepEqual(outcome, { kind: 'quarantined', dots: versions.map(({ dot }) => dot) })
    }
  })

  test('leaves the row of the sender, and the rest stays', async () => {
    const replica = await openReplica(await memoryDatabase())
    const versions = await writtenElsewhere('resurrected', 'sibling')
    await receive(replica, key, versions, null)
    const resurrections = versions.filter(({ value }) => String(value) === 'resurrected')
    const dots = resurrections.map(({ dot }) => dot)
    await replica.ingest.quarantine(key, dots)
    assert.deepEqual(await loadValues(replica.store, key), ['sibling'])
    const [quarantined] = await replica.quarantine.list(10, '')
    assert.equal(quarantined?.from, 'n1', 'this node is the one that still had it')
  })
})

describe('the row of an encoded object', () => {
  const rowOf = async (objects: readonly Versions[], inBytes: boolean): Promise<Row | null> => {
    const replica = await openReplica(await memoryDatabase())
    const { store, settle } = replica
    for (const versions of objects) {
      const bytes = inBytes ? encodeObject(versions, 'whole') : null
      await receive(replica, key, bytes === null ? versions : decodeObject(bytes), 'n2', bytes)
    }
    await settle()
    return await loadRow(store, key)
  }

  test('equals the encoding of the merged versions', async () => {
    const inputs = fc.tuple(causalHistories('siblings'), fc.nat(), fc.nat())
    const law = fc.property(inputs, async ([history, one, other]) => {
      const objects = statesOf(history, [one, other]).filter((object) => object.length > 0)
      const row = await rowOf(objects, true)
      assert.deepEqual(row, await rowOf(objects, false))
      if (row !== null) assert.deepEqual(row.objectBytes, encodeObject(row.versions, 'row'))
    })
    await fc.assert(law, { numRuns: 200 })
  })

  test('stores a large value separately', async () => {
    const versions = await writtenElsewhere('v'.repeat(inlineValueBytesMax + 1), 'small')
    const row = await rowOf([versions], true)
    assert.deepEqual(row, await rowOf([versions], false))
    assert.ok(row !== null && row.objectBytes.length < inlineValueBytesMax)
  })
})

describe('a node that is asked about a version that it lacks', () => {
  const asked = async (
    checkRows: (watermarks: OpenedReplica['watermarks']) => Promise<boolean>
  ) => {
    const replica = await openReplica(await memoryDatabase(), undefined, checkRows)
    const versions = await writtenElsewhere('resurrected')
    prove(replica, versions)
    const dots = versions.map(({ dot }) => dot)
    return (await replica.ingest.voter.votes(key, dots)).votes
  }

  const forgetting = async (watermarks: OpenedReplica['watermarks']) => {
    watermarks.markDamaged(0)
    return true
  }

  test('votes "lacks" if its rows match the tree', async () => {
    assert.deepEqual(await asked(async () => true), ['lacks'])
  })

  test('votes "unsure" if it may have lost rows in a crash', async (t) => {
    expectMarks(t, 'a replica that may have lost rows votes unsure')
    assert.deepEqual(await asked(async () => false), ['unsure'])
  })

  test('votes "unknown" if rows have vanished or are unreadable', async () => {
    assert.deepEqual(await asked(forgetting), ['unknown'])
    assert.deepEqual(await asked(() => Promise.reject(new Error('an unreadable table'))), [
      'unknown'
    ])
  })
})

describe('a restarted node', () => {
  test('does not regain a watermark that damage voided', async () => {
    const database = await memoryDatabase()
    const before = await openReplica(database)
    prove(before, await writtenElsewhere('value'))
    before.watermarks.markDamaged(0)
    await before.settle()
    const { watermarks } = await openReplica(database)
    assert.equal(watermarks.vector(0).size, 0)
    assert.equal(watermarks.floor(0).size, 0)
  })

  test('keeps its synced prepared proofs', async () => {
    const database = await memoryDatabase()
    const before = await openReplica(database)
    const table: ReportTable = new Map([['incarnat', { member: 'n9', upTo: 7, lower: new Map() }]])
    before.watermarks.noteProof([0], 'n3', table)
    before.watermarks.prepareProof([0], 'n2', table)
    await Promise.resolve()
    await before.store.written()
    const { watermarks } = await openReplica(database)
    assert.deepEqual([...watermarks.floor(0)], [['incarnat', 7]])
    assert.equal(watermarks.vector(0).size, 0)
  })

  test('keeps its proofs and its quarantine', async () => {
    const database = await memoryDatabase()
    const before = await openReplica(database)
    const versions = await writtenElsewhere('resurrected')
    const table = prove(before, versions)
    before.answers.set('n3', { vote: 'lacks', floor: before.watermarks.vector(0) })
    await receive(before, key, versions, 'n2')
    await before.settle()
    const after = await openReplica(database)
    const [version] = versions
    assert.ok(version !== undefined && after.watermarks.atOrBelow(0, version.dot))
    assert.deepEqual([...after.watermarks.reports.table.keys()], [...table.keys()])
    const proofs = after.watermarks.proofsFor('n9', 0).map(({ pair }) => `${pair.a}${pair.b}`)
    assert.deepEqual(proofs.sort(), ['n1n2', 'n1n3', 'n2n3'])
    assert.equal(after.quarantine.count, 1)
    const [entry] = await after.quarantine.list(10)
    assert.equal(await after.quarantine.drop(entry?.id ?? ''), true)
    assert.equal(await after.quarantine.drop(entry?.id ?? ''), false)
    assert.deepEqual(await after.quarantine.list(10), [])
  })
})

describe('collection', () => {
  const open = async (database?: Database, scheduleSave?: () => void) => {
    const disk = database ?? (await memoryDatabase())
    const replica = await openReplica(disk, undefined, undefined, scheduleSave)
    const collection = new TombstoneCollector({
      endDocument: () => Promise.resolve(),
      evictReceipts: () => Promise.resolve(),
      mayHaveHints: () => false,
      treeOf: () => ({ changes: 0 }),
      writeFirstCheckpoint() {},
      store: replica.store,
      watermarks: replica.watermarks,
      agreedMs: () => replica.clock.nowMs,
      partitions: 1,
      graceMs: 100,
      isReplica: () => true,
      onCollect() {}
    })
    return { replica, collection }
  }

  test('waits for the grace period, then for the proof, and leaves siblings alone', async () => {
    const { replica, collection } = await open()
    const versions = await writtenElsewhere('value', null)
    assert.equal(versions.length, 2, 'a blind delete stands beside the value')
    await receive(replica, key, versions, null)
    await collection.collectSome(Infinity)
    const { held, notProven, waitingForGrace } = collection.counts
    assert.deepEqual([held, notProven, waitingForGrace], [1, 0, 1])
    replica.clock.nowMs += 1000
    await collection.collectSome(Infinity)
    assert.deepEqual([collection.counts.held, collection.counts.notProven], [1, 1])
    prove(replica, versions)
    await collection.collectSome(Infinity)
    assert.deepEqual(await loadValues(replica.store, key), ['value'])
    assert.deepEqual([collection.counts.held, collection.counts.collected], [0, 1])
  })

  test('does not reach the disk before the watermark that allowed it', async () => {
    const database = await memoryDatabase()
    // The node crashes before the end of the tick in which its watermark rises.
    const { replica, collection } = await open(database, () => {})
    const versions = await writtenElsewhere(null)
    await receive(replica, key, versions, null)
    replica.clock.nowMs += 1000
    prove(replica, versions)
    await collection.collectSome(Infinity)
    await replica.settle()
    const { store, watermarks } = await openReplica(database)
    assert.equal(await loadRow(store, key), null)
    assert.ok(versions.every(({ dot }) => watermarks.atOrBelow(0, dot)))
  })

  test('continues if part of the index is unreadable', async () => {
    const database = await memoryDatabase()
    const isIndex = (place: Buffer) => place[0] === 't'.charCodeAt(0)
    const { replica, collection } = await open({
      ...database,
      slice: (from, to, limit) =>
        isIndex(from)
          ? Promise.reject(new Error('Corruption: bad block contents'))
          : database.slice(from, to, limit)
    })
    const versions = await writtenElsewhere(null)
    await receive(replica, key, versions, null)
    prove(replica, versions)
    replica.clock.nowMs += 1000
    put(replica.store, keyOf('another'), writeOf('written'))
    await replica.settle()
    const { incarnation } = replica.store.dotGenerator
    await collection.collectSome(Infinity)
    assert.equal(await loadRow(replica.store, key), null)
    assert.notEqual(
      replica.store.dotGenerator.incarnation,
      incarnation,
      'it may have written there'
    )
  })

  test('counts each row once even if one meets backpressure', async ({ mock }) => {
    const { replica, collection } = await open()
    for (const name of ['one', 'two', 'three']) {
      await receive(replica, keyOf(name), await writtenElsewhere(null), null)
    }
    replica.clock.nowMs += 1000
    const shrink = mock.method(replica.store, 'shrink')
    const overloaded = new AnnealError('overloaded', 'the disk is slower than the writes')
    shrink.mock.mockImplementationOnce(() => {
      throw overloaded
    }, 1)
    await assert.rejects(collection.collectSome(10), overloaded)
    for (let round = 0; round < 2; round++) assert.equal(await collection.collectSome(10), true)
    assert.deepEqual([collection.counts.held, collection.counts.notProven], [3, 3])
  })

  test('deletes a row with its last version', async () => {
    const { replica, collection } = await open()
    const versions = await writtenElsewhere(null)
    await receive(replica, key, versions, null)
    prove(replica, versions)
    replica.clock.nowMs += 1000
    await collection.collectSome(Infinity)
    assert.equal(await loadRow(replica.store, key), null)
  })
})
