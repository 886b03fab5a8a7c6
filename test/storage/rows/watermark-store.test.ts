import assert from 'node:assert/strict'
import { test } from 'node:test'
import { WatermarkStore } from '../../../storage/rows/watermark-store.ts'
import { memoryDatabase, openStore, rowsUnder } from '../open-store.ts'

const partitions = 4
const content = Buffer.from('proven')

test('watermark state is restored from disk', async () => {
  const database = { ...(await memoryDatabase()), close: async () => {} }
  const { store, settle } = await openStore(database)
  const kept = new WatermarkStore(store, partitions)
  kept.saveTable(Buffer.from('table'))
  kept.saveArchive(Buffer.from('archive'))
  kept.saveLists([{ list: 'l', partition: 2, content: Buffer.from('replaced') }])
  kept.saveLists([{ list: 'l', partition: 2, content }])
  await settle()
  await store.close()
  const { store: again } = await openStore(database)
  const loaded = await new WatermarkStore(again, partitions).load()
  assert.deepEqual(loaded, {
    table: Buffer.from('table'),
    archives: [Buffer.from('archive')],
    entries: [{ list: 'l', partition: 2, content }]
  })
  assert.equal((await rowsUnder(database, 'k')).length, 4, 'the replaced content is deleted')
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
    await database.batch([{ type: 'put', key, value: row }])
  }
  const found: number[] = []
  for (let starts = 0; starts < 2; starts++) {
    const opened = await openStore(database)
    const { entries } = await new WatermarkStore(opened.store, partitions).load()
    assert.deepEqual(entries, [])
    found.push(opened.told.systemRowDamage.length)
    await opened.settle()
    await opened.store.close()
  }
  assert.deepEqual(found, [2, 0])
})

test('changes during a close are dropped without an error', async () => {
  const { store } = await openStore(await memoryDatabase())
  const kept = new WatermarkStore(store, partitions)
  await store.close()
  kept.saveTable(Buffer.from('table'))
  kept.saveLists([{ list: 'l', partition: 2, content }])
})
