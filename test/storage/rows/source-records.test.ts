import assert from 'node:assert/strict'
import { test } from 'node:test'
import { openBatchChain } from '../../../storage/leveldb/batch-chain.ts'
import type { Database } from '../../../storage/rows/database.ts'
import { dropSourceRecords } from '../../../storage/rows/source-records.ts'
import { silentLog } from '../../support/silent-log.ts'
import { memoryDatabase } from '../open-store.ts'
import { temporaryLevel } from '../temporary-level.ts'

const noMark = { number: 0, record() {} }

function put(database: Database, ids: readonly string[], value: Buffer = Buffer.of(1)) {
  return database.batch(ids.map((id) => ({ type: 'put', key: Buffer.from(id, 'latin1'), value })))
}

test('a clone keeps the objects and what describes them, and no other kind of row', async () => {
  const disk = await memoryDatabase()
  const { database } = await openBatchChain(disk, noMark, silentLog)
  const kinds = Array.from({ length: 255 }, (_, byte) => String.fromCharCode(byte))
  const ofEachKind = kinds.filter((kind) => kind !== '#').map((kind) => `${kind}1`)
  const fences = [...'ipruwy']
  await put(database, [...ofEachKind, ...fences, 'mtombstones', 'mtombstones2', 'midentity'])
  const read: string[] = []
  const slice: Database['slice'] = async (...range) => {
    const rows = await database.slice(...range)
    read.push(...rows.map(([key]) => key.toString('latin1')))
    return rows
  }
  await dropSourceRecords({ ...database, slice })

  const rows = await disk.slice(Buffer.of(0), Buffer.of(0xff), 1000)
  const left = rows.map(([key]) => key.toString('latin1'))
  const kept = [...[...'Vcdegijnotvxz'].map((kind) => `${kind}1`), ...fences, 'mtombstones']
  assert.deepEqual(left.slice(1), kept.sort())
  assert.deepEqual(new Set(read).intersection(new Set(left)), new Set(), 'no kept row is read')
  assert.equal((await openBatchChain(disk, noMark, silentLog)).isSalvaged, false)
})

test('many hints are deleted in a few batches of bounded size, and their space is freed', async (t) => {
  const { database } = await temporaryLevel(t, 2 ** 24)
  const hints = Array.from({ length: 10_000 }, (_, i) => `h${i}`)
  await put(database, hints, Buffer.from(crypto.getRandomValues(new Uint8Array(512))))
  const range = { from: Buffer.from('h'), to: Buffer.from('i') }
  await database.levels?.compact(range, Infinity)
  assert.notEqual(await database.levels?.sizeOf(range), 0)
  const batch = t.mock.method(database, 'batch')
  await dropSourceRecords(database)
  const sizes = batch.mock.calls.map((call) => call.arguments[0].length)
  assert.deepEqual(sizes, [4096, 4096, 1808])
  assert.equal(await database.levels?.sizeOf(range), 0)
})
