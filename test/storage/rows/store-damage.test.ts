import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { inlineValueBytesMax } from '../../../core/limits.ts'
import { DamagedRowError } from '../../../storage/rows/damage.ts'
import { partitionRange, valueRowKey } from '../../../storage/rows/keys.ts'
import {
  bytesOf,
  keyOf,
  loadAndPut,
  loaded,
  loadRow,
  loadValues,
  memoryDatabase,
  openStore,
  put,
  rowsUnder,
  take,
  whenLoaded,
  withFailingReads,
  withoutTrees,
  writeOf
} from '../open-store.ts'

const key = keyOf('key')

/** A store with one row, of which one bit has flipped. */
async function openDamaged() {
  const database = await memoryDatabase()
  const opened = await openStore(database)
  const { version } = put(opened.store, key, writeOf('one')).result
  put(opened.store, keyOf('other'), writeOf('intact'))
  await opened.settle()
  const row = await bytesOf(database, key.row)
  row.writeUInt8(row.readUInt8(row.length - 1) ^ 1, row.length - 1)
  await database.batch([{ type: 'put', key: key.row, value: row }])
  return { database, ...opened, version, incarnation: opened.store.dotGenerator.incarnation }
}

describe('a damaged row', () => {
  test('fails the read, is reported, and ends the incarnation', async () => {
    const { store, told, incarnation } = await openDamaged()
    await assert.rejects(loadRow(store, key), DamagedRowError)
    assert.deepEqual(
      told.damage.map(({ key: { id } }) => id),
      [key.id]
    )
    assert.match(told.damage[0]?.reason ?? '', /checksum/)
    assert.notEqual(store.dotGenerator.incarnation, incarnation)
    assert.deepEqual(await loadValues(store, keyOf('other')), ['intact'])
  })

  test('counts as missing for a mutation, which heals it', async () => {
    const { store, settle, version, told } = await openDamaged()
    const { row } = await loaded(store, key, () => take(store, key, [version]))
    assert.deepEqual(row?.versions, [version])
    assert.equal(row?.localActor, null, 'this node may have lost its own dots here')
    assert.equal(told.damage.length, 1)
    await settle()
    assert.deepEqual(await loadValues(store, key), ['one'])
  })

  test('is overwritten under a new incarnation', async () => {
    const { store, version, incarnation } = await openDamaged()
    const { result } = await loadAndPut(store, key, writeOf('two'))
    assert.notEqual(result.version.dot.actor, version.dot.actor)
    assert.ok(!result.version.dot.actor.startsWith(incarnation))
    assert.equal(
      (await loaded(store, key, () => take(store, key, [version]))).row?.versions.length,
      2
    )
  })

  test('appears in a scan as a null row', async () => {
    const { store } = await openDamaged()
    const { rows } = await store.scan(partitionRange(0, 1), 10)
    assert.deepEqual(
      rows.map(({ key: { id }, row }) => [id, row === null]),
      [
        [key.id, true],
        [keyOf('other').id, false]
      ]
    )
  })

  test('ends only one incarnation, however often it is read', async () => {
    const { store } = await openDamaged()
    for (let i = 0; i < 100; i++) await assert.rejects(loadRow(store, key), DamagedRowError)
    const { ended } = store.dotGenerator
    assert.ok(ended.length <= 2, `${ended.length} incarnations have ended over one damaged row`)
  })

  test('is assumed when the database fails to read it', async () => {
    const database = await memoryDatabase()
    const opened = await openStore(
      withFailingReads(database, () => 'Corruption: block checksum mismatch'),
      withoutTrees
    )
    const { store, told } = opened
    await assert.rejects(
      whenLoaded(opened, key, () => store.read(key)),
      DamagedRowError
    )
    assert.match(told.damage[0]?.reason ?? '', /block checksum mismatch/)
  })
})

describe('a damaged large value', () => {
  test('makes the whole row count as missing', async () => {
    const database = await memoryDatabase()
    const { store, settle } = await openStore(database)
    const large = Buffer.alloc(inlineValueBytesMax + 1, 'x')
    const { version: lost } = put(store, key, writeOf(large)).result
    put(store, key, writeOf('sibling'))
    await settle()
    await database.batch([{ type: 'del', key: valueRowKey(key, lost.dot) }])
    await assert.rejects(
      loaded(store, key, () => store.withValues(key, store.read(key)?.versions ?? [])),
      DamagedRowError
    )
    await assert.rejects(loadRow(store, key), DamagedRowError)
    await loaded(store, key, () => store.mutate(key, () => ({ next: null, result: null })))
    await assert.rejects(loadRow(store, key), DamagedRowError, 'others may have a copy of it')
    await loadAndPut(store, key, writeOf('next'))
    await settle()
    assert.deepEqual(await loadValues(store, key), ['next'])
    assert.equal((await rowsUnder(database, 'v')).length, 0, 'no value is left behind')
  })

  test('is detected after the row itself was briefly unreadable', async () => {
    const database = await memoryDatabase()
    let isFailing = false
    const opened = await openStore(
      withFailingReads(database, () => isFailing && 'IO error: too many open files')
    )
    const { store, settle } = opened
    const large = Buffer.alloc(inlineValueBytesMax + 1, 'x')
    const { version: lost } = put(store, key, writeOf(large)).result
    await settle()
    isFailing = true
    await assert.rejects(
      whenLoaded(opened, key, () => store.read(key)),
      DamagedRowError
    )
    isFailing = false
    await database.batch([{ type: 'del', key: valueRowKey(key, lost.dot) }])
    await assert.rejects(
      loaded(store, key, () => store.withValues(key, [{ ...lost, value: null }])),
      DamagedRowError
    )
    await loaded(store, key, () =>
      store.mutate(key, (current) => {
        assert.equal(current, null, 'a version without its value is left out')
        return { next: null, result: null }
      })
    )
  })
})
