import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Database } from '../../../storage/rows/database.ts'
import { rowOnly } from '../../../storage/rows/row-loader.ts'
import {
  keyOf,
  memoryDatabase,
  openStore,
  put,
  valuesOf,
  withoutTrees,
  writeOf
} from '../open-store.ts'

const timers = { set: () => ({}), clear() {}, atEndOfTick: queueMicrotask }
const [a, b] = [keyOf('a'), keyOf('b')]

/** A store without a cache, with the value `old` in `a` and `b`. A read of both keys answers only after `answer`. */
async function openSlowStore() {
  const database = await memoryDatabase()
  const answered = Promise.withResolvers<void>()
  const counts = { rowsRead: 0 }
  const getMany: Database['getMany'] = async (keys) => {
    counts.rowsRead += keys.length
    const rows = await database.getMany(keys)
    if (keys.length > 1) await answered.promise
    return rows
  }
  const { store } = await openStore({ ...database, getMany }, { timers, ...withoutTrees })
  const write = async (key: typeof a, value: string) => {
    const change = () => put(store, key, writeOf(value, { coversAllHeld: true })).durable
    await store.withRows(key, rowOnly, change)
  }
  for (const key of [a, b]) await write(key, 'old')
  const values = () => [a, b].map((key) => valuesOf(store, key))
  return { database, store, write, values, counts, answer: answered.resolve }
}

test('a write that lands while many rows are read takes the place of the outdated row', async () => {
  const { store, write, values, answer } = await openSlowStore()
  const read = store.withManyRows([a, b], 'compare', values)
  await write(a, 'new')
  answer()
  assert.deepEqual(await read, [['new'], ['old']])
})

test('a transfer reuses the rows of the comparison, unless they were written since', async () => {
  const { store, write, values, counts, answer } = await openSlowStore()
  answer()
  await store.withManyRows([a, b], 'compare', values)
  await write(a, 'new')
  counts.rowsRead = 0
  assert.deepEqual(await store.withManyRows([a, b], 'transfer', values), [['new'], ['old']])
  assert.equal(counts.rowsRead, 1)
})

test('rows that were read before a loss was found are read again', async () => {
  const { database, store, values, answer } = await openSlowStore()
  const read = store.withManyRows([a, b], 'compare', values)
  await database.getMany([a.row])
  await database.batch([{ type: 'del', key: a.row }])
  store.noteLoss('a row has vanished')
  answer()
  assert.deepEqual(await read, [[], ['old']])

  await database.batch([{ type: 'del', key: b.row }])
  store.noteLoss('another row has vanished')
  assert.deepEqual(await store.withManyRows([a, b], 'transfer', values), [[], []])
})
