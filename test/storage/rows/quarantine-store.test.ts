import assert from 'node:assert/strict'
import { test } from 'node:test'
import { QuarantineStore } from '../../../storage/rows/quarantine-store.ts'
import { keyOf, memoryDatabase, openStore, put, rowsUnder, writeOf } from '../open-store.ts'
import { temporaryLevel } from '../temporary-level.ts'

test('a quarantine is listed in whole pages, however large the values in it are', async (t) => {
  const { store, settle } = await openStore((await temporaryLevel(t)).database)
  const quarantine = new QuarantineStore(store, 1e9)
  await quarantine.load()
  for (let i = 0; i < 30; i++) {
    const key = keyOf(`key ${i}`)
    const { version } = put(store, key, writeOf('x'.repeat(500_000))).result
    const entry = { key, version, reason: 'r', from: 'n2', sinceMs: 1 }
    void store.changeSystemRows(quarantine.add([entry]))
    await settle()
  }
  const idOf = ({ id }: { readonly id: string }) => id
  const first = (await quarantine.list(20)).map(idOf)
  assert.equal(first.length, 20)
  const rest = (await quarantine.list(20, first.at(-1))).map(idOf)
  assert.deepEqual([...first, ...rest], [...new Set([...first, ...rest])].sort())
  assert.equal(rest.length, 10)
  const wanted = await quarantine.list(3, '', ({ id }) => rest.includes(id))
  assert.deepEqual(wanted.map(idOf), rest.slice(0, 3))
})

test('a damaged entry is deleted and no longer counted', async () => {
  const database = { ...(await memoryDatabase()), close: async () => {} }
  const { store, settle, told } = await openStore(database)
  const quarantine = new QuarantineStore(store, 1e9)
  await quarantine.load()
  for (const name of ['listed', 'loaded']) {
    const { version } = put(store, keyOf(name), writeOf(name)).result
    const entry = { key: keyOf(name), version, reason: 'r', from: 'n2', sinceMs: 1 }
    void store.changeSystemRows(quarantine.add([entry]))
  }
  await settle()
  const damage = async (at: number) => {
    const [key, row] = (await rowsUnder(database, 'q'))[at] ?? []
    assert.ok(key !== undefined && row !== undefined)
    row.writeUInt8(row.readUInt8(row.length - 1) ^ 1, row.length - 1)
    await database.batch([{ type: 'put', key, value: row }])
  }
  await damage(0)
  assert.equal((await quarantine.list(20)).length, 1)
  assert.equal(quarantine.count, 1)
  assert.equal(told.systemRowDamage.length, 1)
  await settle()
  await damage(0)
  await store.close()
  for (const found of [1, 0]) {
    const opened = await openStore(database)
    const again = new QuarantineStore(opened.store, 1e9)
    await again.load()
    assert.deepEqual([again.count, again.bytes], [0, 0])
    assert.equal(opened.told.systemRowDamage.length, found)
    await opened.settle()
    await opened.store.close()
  }
})
