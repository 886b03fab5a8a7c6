import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { type DueKind, dueRange, dueRowKey, parseDueRowKey } from '../../../storage/rows/keys.ts'
import type { Slice } from '../../../storage/rows/staged-rows.ts'
import type { SystemRow, SystemRowChange } from '../../../storage/rows/system-rows.ts'
import { HeldDatabase } from '../held-database.ts'
import {
  bytesOf,
  keyOf,
  loadAndPut,
  loaded,
  loadRow,
  loadSystemRow,
  memoryDatabase,
  openStore,
  put,
  writeOf
} from '../open-store.ts'
import { temporaryLevel } from '../temporary-level.ts'

const rowKey = (name: string) => Buffer.from(`Z${name}`)
const putSystemRow = (name: string, content: string): SystemRowChange => ({
  type: 'put',
  key: rowKey(name),
  content: Buffer.from(content)
})
const del = (name: string): SystemRowChange => ({ type: 'del', key: rowKey(name) })
const range = { from: Buffer.from('Z'), to: Buffer.from('[') }
const shown = (rows: readonly { readonly key: Buffer; readonly content: Buffer | null }[]) =>
  rows.map(({ key, content }) => [key.toString(), content?.toString() ?? null])

describe('a system row', () => {
  test('is read back as it is staged, before and after it is written', async () => {
    const { store, settle } = await openStore(await memoryDatabase())
    assert.equal(await loadSystemRow(store, rowKey('a')), null)
    const content = Buffer.from('one')
    void store.changeSystemRows([{ type: 'put', key: rowKey('a'), content }])
    content.fill(0)
    assert.equal((await loadSystemRow(store, rowKey('a')))?.toString(), 'one')
    await settle()
    assert.equal((await loadSystemRow(store, rowKey('a')))?.toString(), 'one')
    void store.changeSystemRows([del('a')])
    assert.equal(await loadSystemRow(store, rowKey('a')), null)
    await settle()
    assert.equal(await loadSystemRow(store, rowKey('a')), null)
  })

  test('can be compared and changed atomically', async () => {
    const database = new HeldDatabase(await memoryDatabase())
    const { store, settle, endTick } = await openStore(database)
    void store.changeSystemRows([putSystemRow('a', 'old')])
    await settle()
    database.holding = true
    const isWritten = store.changeSystemRows([putSystemRow('a', 'new')])
    endTick()
    // The batch in progress is already visible.
    assert.equal(store.readSystemRow(rowKey('a'))?.toString(), 'new')
    assert.equal((await bytesOf(database, rowKey('a'))).toString().includes('old'), true)
    void store.changeSystemRows([putSystemRow('a', 'newer')])
    await database.next().release()
    await isWritten
    assert.equal(store.readSystemRow(rowKey('a'))?.toString(), 'newer')
  })

  test('goes into one batch with the row that it belongs to', async () => {
    const database = new HeldDatabase(await memoryDatabase())
    const { store, endTick } = await openStore(database)
    database.holding = true
    const seen: unknown[] = []
    const { durable } = store.mutate(
      keyOf('key'),
      () => ({ next: null, result: 'unchanged' }),
      ({ row, result }) => {
        seen.push(row, result)
        return [putSystemRow('a', 'alongside')]
      }
    )
    endTick()
    assert.deepEqual(seen, [null, 'unchanged'])
    let isDurable = false
    void durable.then(() => {
      isDurable = true
    })
    const batch = database.next()
    assert.deepEqual(
      batch.operations.map(({ key }) => key.toString()),
      ['Za']
    )
    assert.equal(isDurable, false)
    await batch.release()
    await durable
  })

  test('is unchanged if its mutation throws', async () => {
    const { store } = await openStore(await memoryDatabase())
    assert.throws(() =>
      store.mutate(
        keyOf('key'),
        () => ({ next: { versions: [], localActor: null }, result: null }),
        () => {
          throw new Error('no')
        }
      )
    )
    assert.equal(store.read(keyOf('key')), null)
    assert.equal(store.pendingBytes, 0)
  })

  test('is scanned in order, including staged changes', async () => {
    const database = new HeldDatabase(await memoryDatabase())
    const { store, settle, endTick } = await openStore(database)
    for (const name of ['b', 'd', 'f']) void store.changeSystemRows([putSystemRow(name, 'old')])
    await settle()
    database.holding = true
    void store.changeSystemRows([putSystemRow('a', 'new'), del('b'), putSystemRow('d', 'new')])
    endTick()
    const names: unknown[] = []
    let from: Buffer | null = range.from
    while (from !== null) {
      const slice: Slice<SystemRow> = await store.scanSystemRows({ from, to: range.to }, 1)
      names.push(...shown(slice.rows))
      from = slice.next
    }
    assert.deepEqual(names, [
      ['Za', 'new'],
      ['Zd', 'new'],
      ['Zf', 'old']
    ])
  })

  test('is scanned in order when large rows cut slices short', async (t) => {
    const database = new HeldDatabase((await temporaryLevel(t)).database)
    const { store, settle, endTick } = await openStore(database)
    const large = 'z'.repeat(3 * 1024 * 1024)
    for (const name of ['b', 'd', 'f', 'h'])
      void store.changeSystemRows([putSystemRow(name, large)])
    await settle()
    database.holding = true
    void store.changeSystemRows([
      putSystemRow('a', 'new'),
      del('b'),
      putSystemRow('g', 'new'),
      del('h')
    ])
    void store.changeSystemRows([putSystemRow('i', 'new')])
    endTick()
    const names: unknown[] = []
    let slices = 0
    for (let from: Buffer | null = range.from; from !== null; slices++) {
      const slice: Slice<SystemRow> = await store.scanSystemRows({ from, to: range.to }, 100)
      names.push(...slice.rows.map(({ key, content }) => [String(key), content?.length]))
      from = slice.next
    }
    assert.deepEqual(names, [
      ['Za', 3],
      ['Zd', large.length],
      ['Zf', large.length],
      ['Zg', 3],
      ['Zi', 3]
    ])
    assert.ok(slices > 1, `${slices}`)
  })

  test('that is damaged counts as missing, appears in scans, and ends the incarnation once', async () => {
    const database = await memoryDatabase()
    const { store, settle, told } = await openStore(database)
    put(store, keyOf('key'), writeOf('generated'))
    void store.changeSystemRows([putSystemRow('a', 'one'), putSystemRow('b', 'two')])
    await settle()
    const bytes = await bytesOf(database, rowKey('a'))
    bytes.writeUInt8(bytes.readUInt8(9) ^ 1, 9)
    await database.batch([{ type: 'put', key: rowKey('a'), value: bytes }])
    const before = told.incarnations
    assert.equal(await loadSystemRow(store, rowKey('a')), null)
    assert.deepEqual(shown((await store.scanSystemRows(range, 10)).rows), [
      ['Za', null],
      ['Zb', 'two']
    ])
    assert.equal(told.incarnations, before + 1)
    void store.changeSystemRows([putSystemRow('a', 'again')])
    await settle()
    assert.equal((await loadSystemRow(store, rowKey('a')))?.toString(), 'again')
  })

  test('that is damaged is not fetched from other replicas', async () => {
    const database = await memoryDatabase()
    const { store, settle } = await openStore(database)
    put(store, keyOf('a'), writeOf('value'))
    put(store, keyOf('b'), writeOf(null))
    await settle()
    const entry = dueRowKey({ kind: 'tombstone', timeMs: 1_000_000, key: keyOf('b') })
    for (const row of [keyOf('a').row, entry]) {
      await database.batch([{ type: 'put', key: row, value: Buffer.alloc(20) }])
    }
    assert.equal(await loadSystemRow(store, entry), null)
    await assert.rejects(loadRow(store, keyOf('a')))
    assert.deepEqual(store.nextDamagedKeys(16), [keyOf('a')])
  })
})

describe('the due indexes', () => {
  test('have exactly the rows with a tombstone or an expiry, in the order of time', async () => {
    const database = await memoryDatabase()
    const { store, settle } = await openStore(database)
    const indexed = async (kind: DueKind) =>
      (await store.scanSystemRows(dueRange(kind), 10)).rows
        .map(({ key }) => parseDueRowKey(key))
        .map(({ key, timeMs }) => `${key.key} ${timeMs - 1_000_000}`)
    put(store, keyOf('a'), writeOf('value'))
    put(store, keyOf('b'), writeOf('sibling', { ttlMs: 9 }))
    put(store, keyOf('b'), writeOf(null))
    put(store, keyOf('c'), writeOf('short', { ttlMs: 1 }))
    await settle()
    assert.deepEqual(await indexed('expiry'), ['c 1', 'b 9'])
    assert.deepEqual(await indexed('tombstone'), ['b 0'])
    assert.equal((await openStore(database)).store.dueIndex.tombstones, 1)
    await loadAndPut(store, keyOf('c'), writeOf('longer', { ttlMs: 20, coversAllHeld: true }))
    assert.deepEqual(await indexed('expiry'), ['b 9', 'c 20'])
    await loadAndPut(store, keyOf('c'), writeOf('lasting', { coversAllHeld: true }))
    await loaded(store, keyOf('b'), () =>
      store.mutate(keyOf('b'), () => ({ next: { versions: [], localActor: null }, result: null }))
    )
    assert.deepEqual([await indexed('expiry'), await indexed('tombstone')], [[], []])
    assert.equal(store.dueIndex.tombstones, 0)
  })
})

describe('written', () => {
  test('waits only for earlier changes', async () => {
    const database = new HeldDatabase(await memoryDatabase())
    const { store, endTick } = await openStore(database)
    database.holding = true
    put(store, keyOf('a'), writeOf('one'))
    endTick()
    const synced = store.written()
    put(store, keyOf('b'), writeOf('later'))
    await database.next().release()
    await synced
    assert.ok(store.pendingBytes > 0)
  })
})
