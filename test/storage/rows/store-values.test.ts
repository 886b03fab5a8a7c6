import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { inlineValueBytesMax } from '../../../core/limits.ts'
import { DamagedRowError } from '../../../storage/rows/damage.ts'
import type { Database } from '../../../storage/rows/database.ts'
import type { Store } from '../../../storage/rows/store.ts'
import { decodeForeignObject } from '../../../storage/versions/object-codec.ts'
import {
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
  writeOf
} from '../open-store.ts'

const key = keyOf('key')
const large = 'a'.repeat(inlineValueBytesMax + 1)
const larger = 'b'.repeat(50_000)

async function openWith(...values: string[]) {
  const database = await memoryDatabase()
  const opened = await openStore(database)
  const made = values.map((value) => put(opened.store, key, writeOf(value)).result)
  await opened.settle()
  const versions = made.map(({ version }) => version)
  return { database, ...opened, versions, context: made.at(-1)?.context ?? new Map() }
}

const valueRowCount = async (database: Database) => (await rowsUnder(database, 'v')).length

async function damageValueRows(database: Database, at = 100): Promise<void> {
  for (const [rowKey, row] of await rowsUnder(database, 'v')) {
    const value = Buffer.from(row)
    value.writeUInt8(value.readUInt8(at) ^ 4, at)
    await database.batch([{ type: 'put', key: rowKey, value }])
  }
}

describe('values above the inline limit', () => {
  test('live in rows of their own, and the object stays small', async () => {
    const { database, store } = await openWith(large, 'small', larger)
    assert.equal(await valueRowCount(database), 2)
    const [object] = await rowsUnder(database, 'o')
    assert.ok(object !== undefined && object[1].length < 1000)
    assert.deepEqual(await loadValues(store, key), [large, larger, 'small'])
  })

  test('are inline up to the limit', async () => {
    const { database, store } = await openWith('x'.repeat(inlineValueBytesMax))
    assert.equal(await valueRowCount(database), 0)
    assert.equal((await loadValues(store, key))[0]?.length, inlineValueBytesMax)
  })

  test('travel with the object', async () => {
    const { store, versions } = await openWith(large, 'small')
    const row = await loadRow(store, key)
    assert.ok(row !== null)
    const received = decodeForeignObject(
      await loaded(store, key, () => store.wholeObject(key, row))
    )
    assert.deepEqual(
      new Set(received.map(({ value }) => String(value))),
      new Set(versions.map(({ value }) => String(value)))
    )
  })

  test('are removed when they are overwritten, and with the row', async () => {
    const { database, store, settle, context } = await openWith(large)
    await loadAndPut(store, key, writeOf(larger, { context }))
    await settle()
    assert.equal(await valueRowCount(database), 1)
    assert.deepEqual(await loadValues(store, key), [larger])
    await loaded(store, key, () =>
      store.mutate(key, () => ({ next: { versions: [], localActor: null }, result: null }))
    )
    await settle()
    assert.equal(await valueRowCount(database), 0)
  })

  test('survive a new sibling and a repeated merge', async () => {
    const { database, store, settle, versions } = await openWith(large)
    await loadAndPut(store, key, writeOf('beside'))
    await loaded(store, key, () => take(store, key, versions))
    await settle()
    assert.equal(await valueRowCount(database), 1)
    assert.deepEqual(await loadValues(store, key), [large, 'beside'])
  })

  test('that were overwritten within one batch leave nothing behind', async () => {
    const { database, store, settle } = await openWith()
    const { context } = (await loadAndPut(store, key, writeOf(large))).result
    await loadAndPut(store, key, writeOf('small', { context }))
    await settle()
    assert.equal(await valueRowCount(database), 0)
    assert.deepEqual(await loadValues(store, key), ['small'])
  })
})

describe('damage in a large value', () => {
  const readValue = (store: Store) => loadValues(store, key)

  test('is reported and ends the incarnation', async () => {
    const { database, store, told } = await openWith(large)
    const { incarnation } = store.dotGenerator
    await damageValueRows(database)
    await assert.rejects(readValue(store), DamagedRowError)
    assert.equal(told.damage.length, 1)
    assert.equal(told.damage[0]?.key.id, key.id)
    assert.notEqual(store.dotGenerator.incarnation, incarnation)
  })

  test('a value that is missing is damage, too', async () => {
    const { database, store } = await openWith(large)
    for (const [rowKey] of await rowsUnder(database, 'v')) {
      await database.batch([{ type: 'del', key: rowKey }])
    }
    await assert.rejects(readValue(store), DamagedRowError)
  })

  test('is healed by the next merge that brings the version', async () => {
    const { database, store, settle, versions } = await openWith(large, 'small')
    await damageValueRows(database)
    await assert.rejects(readValue(store), DamagedRowError)
    await loaded(store, key, () =>
      take(
        store,
        key,
        versions.filter(({ size }) => size === large.length)
      )
    )
    assert.deepEqual(await readValue(store), [large, 'small'])
    await settle()
    assert.deepEqual(await readValue(store), [large, 'small'])
  })

  test('fails reads of the whole row until it is healed', async () => {
    const { database, store } = await openWith(large, 'small')
    await damageValueRows(database)
    await assert.rejects(readValue(store), DamagedRowError)
    // A partial row would count towards a quorum that may have no other copy of the value.
    await assert.rejects(loadRow(store, key), DamagedRowError)
  })

  test('leaves nothing behind once the version is overwritten', async () => {
    const { database, store, settle, context } = await openWith(large)
    await damageValueRows(database)
    await assert.rejects(readValue(store), DamagedRowError)
    await loadAndPut(store, key, writeOf('small', { context }))
    await settle()
    assert.deepEqual(await readValue(store), ['small'])
    assert.equal(await valueRowCount(database), 0)
  })

  test('is not reported for a value that was superseded during a read', async () => {
    const { store, settle, told, context } = await openWith(large)
    const old = await loadRow(store, key)
    assert.ok(old !== null)
    const { incarnation } = store.dotGenerator
    await loadAndPut(store, key, writeOf('small', { context }))
    await settle()
    await assert.rejects(
      loaded(store, key, () => store.withValues(key, old.versions)),
      'the value is gone'
    )
    assert.equal(told.damage.length, 0, 'the value was deleted with its version')
    assert.equal(store.dotGenerator.incarnation, incarnation)
  })
})
