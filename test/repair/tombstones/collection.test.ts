import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Collection, type CollectionOptions } from '../../../repair/tombstones/collection.ts'
import { tombstoneRowKey } from '../../../storage/rows/keys.ts'
import { DamagedRowError, type Store } from '../../../storage/rows/store.ts'
import type { VersionVector } from '../../../storage/versions/version-vector.ts'
import {
  keyOf,
  memoryDatabase,
  openStore,
  put,
  rowsUnder,
  take,
  valuesOf,
  writeOf
} from '../../storage/open-store.ts'
import { noReports } from '../open-replica.ts'

test('a sweep continues if its current partition leaves the node', async () => {
  const { store, settle } = await openStore(await memoryDatabase())
  for (let i = 0; i < 100; i++) put(store, keyOf(`key ${i}`), writeOf(null))
  await settle()
  let isReplica = true
  const collection = collectionOf(store, { partitions: 4, isReplica: () => isReplica })
  assert.equal(await collection.collectSome(64), false)
  isReplica = false
  assert.equal(await collection.collectSome(64), true)
  assert.equal(collection.counts.held, 0)
})

test('the index entry of a vanished row is deleted', async () => {
  const database = await memoryDatabase()
  const { store, settle } = await openStore(database)
  for (const name of ['there', 'vanished']) put(store, keyOf(name), writeOf(null))
  await settle()
  await database.batch([{ type: 'del', key: keyOf('vanished').row }], { sync: true })
  const collection = collectionOf(store)
  await collection.collectSome(Infinity)
  await settle()
  const index = await rowsUnder(database, 't')
  assert.deepEqual(
    index.map(([rowKey]) => rowKey),
    [tombstoneRowKey(keyOf('there'))]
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
  await database.batch([{ type: 'put', key: rowKey, value: Buffer.from('rotten') }], { sync: true })
  assert.throws(() => store.withValues(key, store.read(key)?.versions ?? []), DamagedRowError)
  let nowMs = 0
  const collection = collectionOf(store, {
    watermarks: { reports: noReports(), flush() {}, collectable: () => true },
    nowMsOf: () => nowMs
  })
  await collection.collectSome(Infinity)
  take(store, key, versions)
  nowMs = Date.now() + 3_600_000
  await collection.collectSome(Infinity)
  assert.deepEqual(valuesOf(store, key), [])
})

test('collecting an expired value does not resurrect the value that it superseded', async () => {
  const key = keyOf('key')
  const [a, b, c] = [await open(), await open(), await open()]
  const { version: old } = put(b, key, writeOf('old')).result
  for (const store of [a, c]) take(store, key, [old])
  put(a, key, writeOf('first'))
  put(a, key, writeOf('brief', { context: seen(old), ttlMs: 1000 }))
  take(c, key, put(a, key, writeOf('last')).result.versions)
  const nowMs = Date.now() + 3_600_000
  const collection = collectionOf(a, {
    watermarks: { reports: noReports(), flush() {}, collectable: () => true },
    nowMsOf: () => nowMs
  })
  await collection.collectSome(Infinity)
  assert.deepEqual(valuesOf(a, key), ['first', 'last'])
  // A client merges these two. Then a late copy of the value that `brief` superseded reaches another replica.
  const shown = (a.read(key)?.versions ?? []).map(seen)
  const context = new Map(shown.flatMap((vector) => [...vector]))
  const merged = put(a, key, writeOf('merged', { context }), 64, nowMs)
  take(c, key, merged.result.versions)
  take(c, key, [old])
  assert.ok(!valuesOf(c, key).includes('old'), `${valuesOf(c, key)}`)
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

/** The collection of a sole replica. By default, nothing is collectable. */
function collectionOf(store: Store, given: Partial<CollectionOptions> = {}): Collection {
  return new Collection({
    store,
    watermarks: { reports: noReports(), flush() {}, collectable: () => false },
    modeOf: () => 'siblings',
    nowMsOf: () => Date.now(),
    partitions: 1,
    graceMs: 0,
    isReplica: () => true,
    ...given
  })
}
