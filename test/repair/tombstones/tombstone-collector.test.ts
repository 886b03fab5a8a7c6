import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTick } from 'node:timers/promises'
import {
  TombstoneCollector,
  type TombstoneCollectorOptions
} from '../../../repair/tombstones/tombstone-collector.ts'
import { DamagedRowError } from '../../../storage/rows/damage.ts'
import { parseDueRowKey } from '../../../storage/rows/keys.ts'
import type { Store } from '../../../storage/rows/store.ts'
import { decodeForeignObject } from '../../../storage/versions/object-codec.ts'
import {
  type Dot,
  incarnationOf,
  type VersionVector
} from '../../../storage/versions/version-vector.ts'
import { keyAtPosition } from '../../storage/merkle/tree-world.ts'
import {
  keyOf,
  loaded,
  loadRow,
  loadValues,
  memoryDatabase,
  openStore,
  put,
  rowsUnder,
  take,
  writeOf
} from '../../storage/open-store.ts'
import { noReports } from '../open-replica.ts'

const writtenMs = 1_000_000

test('reads only the rows that are due, and no index before the next one is', async (t) => {
  const database = await memoryDatabase()
  const { store, settle } = await openStore(database)
  for (let i = 0; i < 1000; i++)
    put(store, keyOf(`key ${i}`), writeOf('v', { ttlMs: 1000 * (i + 1) }))
  await settle()
  let nowMs = writtenMs + 10_000
  const collection = collectionOf(store, { watermarks: proving(() => true), agreedMs: () => nowMs })
  await collection.collectSome(Infinity)
  assert.deepEqual(collection.counters, { added: 0, visited: 10, expired: 10, collected: 10 })
  const slice = t.mock.method(database, 'slice')
  nowMs += 999
  await collection.collectSome(Infinity)
  assert.equal(slice.mock.callCount(), 0)
  nowMs += 1
  await collection.collectSome(Infinity)
  assert.equal(collection.counters.visited, 11)
})

test('tombstones that wait for a proof are not read again, and delay no others', async () => {
  const [{ store }, other] = [await openStore(await memoryDatabase()), await open()]
  for (let i = 0; i < 500; i++) {
    const [key, atMs] = [keyOf(`stuck ${i}`), writtenMs + 2000 * i]
    take(store, key, put(other, key, writeOf(null), 64, atMs).result.versions)
  }
  const proven = new Set([store.dotGenerator.incarnation])
  let nowMs = writtenMs + 1_000_000
  const watermarks = proving(({ actor }) => proven.has(incarnationOf(actor)))
  const collection = collectionOf(store, { watermarks, agreedMs: () => nowMs, partitions: 4 })
  for (let round = 0; round < 10; round++) {
    nowMs += 5000
    put(store, keyOf(`flowing ${round}`), writeOf(null), 64, nowMs)
    await collection.collectSome(Infinity)
  }
  assert.equal(collection.counters.visited, 510)
  assert.deepEqual(collection.counts, {
    held: 500,
    notProven: 500,
    waitingForGrace: 0,
    collected: 10
  })
  proven.add(other.dotGenerator.incarnation)
  await collection.collectSome(Infinity)
  assert.deepEqual(collection.counts, { held: 0, notProven: 0, waitingForGrace: 0, collected: 510 })
})

test('knows how long the oldest tombstone is overdue, whether it waits for a proof or for its turn', async () => {
  const { store, settle } = await openStore(await memoryDatabase())
  for (let i = 0; i < 10; i++)
    put(store, keyOf(`dead ${i}`), writeOf(null), 64, writtenMs + 2000 * i)
  await settle()
  let [nowMs, isProven] = [writtenMs + 1000, false]
  const watermarks = proving(() => isProven)
  const collection = collectionOf(store, { watermarks, agreedMs: () => nowMs, graceMs: 5000 })
  const overdueAfter = async (entries: number) => {
    await collection.collectSome(entries)
    return collection.overdueMs
  }
  assert.equal(collection.overdueMs, null)
  assert.equal(await overdueAfter(Infinity), 0)
  nowMs = writtenMs + 65_000
  assert.equal(collection.overdueMs, 60_000)
  assert.equal(await overdueAfter(Infinity), 60_000)
  nowMs = 0
  assert.equal(collection.overdueMs, null)
  nowMs = writtenMs + 65_000
  isProven = true
  assert.equal(await overdueAfter(3), 56_000)
  assert.equal(await overdueAfter(Infinity), 0)
})

test('collection continues while the writes of clients are refused', async () => {
  const opened = await openStore(await memoryDatabase(), { pendingBytesMax: 4096 })
  const { store, settle } = opened
  const collection = collectionOf(store, { watermarks: proving(() => true) })
  put(store, keyOf('dead'), writeOf(null))
  const write = () => put(store, keyOf('large'), writeOf('v'.repeat(5000)))
  write()
  assert.throws(write, { code: 'overloaded' })
  const collecting = collection.collectSome(Infinity)
  await nextTick()
  await settle()
  await collecting
  assert.equal(collection.counters.collected, 1)
})

test('an old tombstone that arrives late is collected', async () => {
  const { store } = await openStore(await memoryDatabase())
  const collection = collectionOf(store, { watermarks: proving(() => true) })
  for (const name of ['first', 'late']) {
    put(store, keyOf(name), writeOf(null))
    await collection.collectSome(Infinity)
    assert.equal(store.read(keyOf(name)), null)
  }
})

test('a partition waits while the time is unconfirmed, or while it is foreign', async () => {
  const { store } = await openStore(await memoryDatabase())
  for (const i of [0, 1, 2, 3])
    put(store, keyAtPosition(i * 2 ** 30, 'k'), writeOf('v', { ttlMs: 9 }))
  let nowMs = 0
  let foreign = 3
  const collection = collectionOf(store, {
    partitions: 4,
    agreedMs: () => nowMs,
    isReplica: (partition) => partition !== foreign
  })
  await collection.collectSome(Infinity)
  assert.equal(collection.counters.expired, 0)
  nowMs = writtenMs + 9
  await collection.collectSome(Infinity)
  assert.equal(collection.counters.expired, 3)
  foreign = -1
  await collection.collectSome(Infinity)
  assert.equal(collection.counters.expired, 4)
})

test('an expired value gives up its bytes before the proof, and keeps its digest', async () => {
  const database = await memoryDatabase()
  const { store, settle } = await openStore(database)
  const key = keyOf('key')
  put(store, key, writeOf('lasting'))
  const { result, row } = put(store, key, writeOf('v'.repeat(20_000), { ttlMs: 1000 }))
  await collectionOf(store, { graceMs: Date.now() }).collectSome(Infinity)
  // A replica that still has the value sends it again.
  await loaded(store, key, () => take(store, key, result.versions))
  await settle()
  assert.deepEqual(await rowsUnder(database, 'v'), [])
  const reduced = await loadRow(store, key)
  assert.ok(reduced && row)
  assert.deepEqual(Buffer.from(reduced.objectHash), Buffer.from(row.objectHash))
  const other = await open()
  take(other, key, decodeForeignObject(store.wholeObject(key, reduced)))
  assert.deepEqual(other.read(key)?.objectBytes, reduced.objectBytes)
})

test('the index entry of a vanished row is deleted', async () => {
  const database = await memoryDatabase()
  const { store, settle } = await openStore(database)
  for (const name of ['there', 'vanished']) put(store, keyOf(name), writeOf(null))
  await settle()
  await database.batch([{ type: 'del', key: keyOf('vanished').row }])
  const collection = collectionOf(store)
  await collection.collectSome(Infinity)
  await settle()
  const index = await rowsUnder(database, 't')
  assert.deepEqual(
    index.map(([rowKey]) => String(parseDueRowKey(rowKey).key.key)),
    ['there']
  )
})

test('a damaged expiring value returns to the index when it is repaired', async () => {
  const database = await memoryDatabase()
  const { store, settle } = await openStore(database)
  const key = keyOf('key')
  const { versions } = put(store, key, writeOf('v'.repeat(20_000), { ttlMs: 1000 })).result
  await settle()
  const [[rowKey] = []] = await rowsUnder(database, 'v')
  assert.ok(rowKey)
  await database.batch([{ type: 'put', key: rowKey, value: Buffer.from('rotten') }])
  await assert.rejects(
    loaded(store, key, () => store.withValues(key, store.read(key)?.versions ?? [])),
    DamagedRowError
  )
  let nowMs = 0
  const collection = collectionOf(store, {
    watermarks: proving(() => true),
    agreedMs: () => nowMs
  })
  await collection.collectSome(Infinity)
  await loaded(store, key, () => take(store, key, versions))
  nowMs = Date.now() + 3_600_000
  await collection.collectSome(Infinity)
  assert.deepEqual(await loadValues(store, key), [])
})

test('collecting an expired value does not resurrect the value that it superseded', async () => {
  const key = keyOf('key')
  const [a, b, c] = [await open(), await open(), await open()]
  const { version: old } = put(b, key, writeOf('old')).result
  for (const store of [a, c]) await loaded(store, key, () => take(store, key, [old]))
  put(a, key, writeOf('first'))
  put(a, key, writeOf('brief', { context: seen(old), ttlMs: 1000 }))
  await loaded(c, key, () => take(c, key, put(a, key, writeOf('last')).result.versions))
  const nowMs = Date.now() + 3_600_000
  const collection = collectionOf(a, {
    watermarks: proving(() => true),
    agreedMs: () => nowMs
  })
  await collection.collectSome(Infinity)
  assert.deepEqual(await loadValues(a, key), ['first', 'last'])
  // A client merges these two. Then a late copy of the value that `brief` superseded reaches another replica.
  const shown = (a.read(key)?.versions ?? []).map(seen)
  const context = new Map(shown.flatMap((vector) => [...vector]))
  const merged = put(a, key, writeOf('merged', { context }), 64, nowMs)
  await loaded(c, key, () => take(c, key, merged.result.versions))
  await loaded(c, key, () => take(c, key, [old]))
  assert.ok(!(await loadValues(c, key)).includes('old'), `${await loadValues(c, key)}`)
})

async function open() {
  return (await openStore(await memoryDatabase())).store
}

function seen({
  dot
}: {
  readonly dot: { readonly actor: string; readonly counter: number }
}): VersionVector {
  return new Map([[dot.actor, dot.counter]])
}

function proving(isProven: (dot: Dot) => boolean): TombstoneCollectorOptions['watermarks'] {
  return {
    reports: noReports(),
    flush() {},
    atOrBelow: (_, dot) => isProven(dot),
    collectable: (_, { dot }) => isProven(dot)
  }
}

/** The collection of a sole replica. By default, nothing is collectable. */
function collectionOf(
  store: Store,
  given: Partial<TombstoneCollectorOptions> = {}
): TombstoneCollector {
  return new TombstoneCollector({
    endDocument: () => Promise.resolve(),
    evictReceipts: () => Promise.resolve(),
    mayHaveHints: () => false,
    treeOf: () => ({ changes: 0 }),
    writeFirstCheckpoint() {},
    store,
    watermarks: proving(() => false),
    agreedMs: () => Date.now(),
    partitions: 1,
    graceMs: 0,
    isReplica: () => true,
    onCollect() {},
    ...given
  })
}
