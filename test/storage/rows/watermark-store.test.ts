import assert from 'node:assert/strict'
import { test } from 'node:test'
import { WatermarkStore } from '../../../storage/rows/watermark-store.ts'
import { memoryDatabase, openStore, rowsUnder } from '../open-store.ts'

const partitions = 4
const content = Buffer.from('proven')

test('what is known of watermarks comes back from disk', async () => {
  const database = { ...(await memoryDatabase()), close: async () => {} }
  const { store, settle } = await openStore(database)
  const kept = new WatermarkStore(store, partitions)
  kept.saveTable(Buffer.from('table'))
  kept.saveLists([{ list: 'l', partition: 2, content }])
  await settle()
  await store.close()
  const { store: again } = await openStore(database)
  const { table, lists, contents } = await new WatermarkStore(again, partitions).load()
  const names = lists.get('l') ?? []
  assert.equal(String(table), 'table')
  assert.deepEqual(
    names.map((name) => (name === null ? null : String(contents.get(name)))),
    [null, null, 'proven', null]
  )
})

test('damage is found once, and not by each start', async () => {
  const database = { ...(await memoryDatabase()), close: async () => {} }
  const { store, settle } = await openStore(database)
  new WatermarkStore(store, partitions).saveLists([{ list: 'l', partition: 2, content }])
  await settle()
  await store.close()
  const rows = await rowsUnder(database, 'k')
  assert.equal(rows.length, 2)
  for (const [key, row] of rows) {
    row.writeUInt8(row.readUInt8(row.length - 1) ^ 1, row.length - 1)
    await database.batch([{ type: 'put', key, value: row }], { sync: true })
  }
  const found: number[] = []
  for (let starts = 0; starts < 2; starts++) {
    const opened = await openStore(database)
    const { contents, lists } = await new WatermarkStore(opened.store, partitions).load()
    assert.deepEqual([contents.size, lists.size], [0, 0])
    found.push(opened.told.systemRowDamage.length)
    await opened.settle()
    await opened.store.close()
  }
  assert.deepEqual(found, [2, 0])
})

test('what is learned while the store closes is forgotten, and disturbs nobody', async () => {
  const { store } = await openStore(await memoryDatabase())
  const kept = new WatermarkStore(store, partitions)
  await store.close()
  kept.saveTable(Buffer.from('table'))
  kept.saveLists([{ list: 'l', partition: 2, content }])
})
