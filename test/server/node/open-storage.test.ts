import assert from 'node:assert/strict'
import { test } from 'node:test'
import { deriveKeys } from '../../../core/secrets.ts'
import { PriorityMarks } from '../../../repair/schedule/priority-marks.ts'
import { loadConfig } from '../../../server/config/load-config.ts'
import { NodeMetrics } from '../../../server/node/metrics/node-metrics.ts'
import { type NodeStorage, openNodeStorage } from '../../../server/node/open-storage.ts'
import type { Database } from '../../../storage/rows/database.ts'
import { isObjectRowKey } from '../../../storage/rows/keys.ts'
import { seededRandom } from '../../oracle/seeded-random.ts'
import { keyOf, memoryDatabase, put, rowsUnder, writeOf } from '../../storage/open-store.ts'

async function open(
  database: Database,
  { early = new PriorityMarks(), metrics = new NodeMetrics(), isSalvaged = false }
): Promise<NodeStorage> {
  return openNodeStorage(
    {
      clock: { now: () => 0, monotonic: () => 0 },
      timers: {
        set: (callback) => ({ timer: setImmediate(callback) }),
        clear() {},
        atEndOfTick: (callback) => void setImmediate(callback)
      },
      random: seededRandom(1),
      database,
      isSalvaged,
      log: { debug() {}, info() {}, warn() {}, error() {} },
      config: loadConfig({
        flags: { id: 'n1', set: ['cluster.partitions=8', 'cluster.secret=a secret'] },
        env: {},
        readFile: () => ''
      }),
      readDisk: null,
      onFailure: (error) => assert.fail(error)
    },
    { metrics, keys: await deriveKeys('a cluster', 'a secret'), early }
  )
}

test('what cannot be read of a partition is damage of it, also where its leaves were not counted yet', async () => {
  const memory = await memoryDatabase()
  const database: Database = {
    ...memory,
    slice: (from, to, limit) =>
      isObjectRowKey(from) && (from[1] ?? 0) >> 5 === 2
        ? Promise.reject(new Error('Corruption: bad block contents'))
        : memory.slice(from, to, limit)
  }
  const early = new PriorityMarks()
  const marked: number[] = []
  const forgotten: number[] = []
  early.connect({
    service: { markPriority: (partition) => marked.push(partition) },
    watermarks: { forget: (partition) => forgotten.push(partition) }
  })
  const { store, keeper } = await open(database, { early })
  for (let partition = 0; partition < 8; partition++) await keeper.ready(partition)
  assert.deepEqual(forgotten, [2])
  assert.deepEqual(marked, [2])
  await store.close()
})

test('damaged rows are counted, whether they are objects or what the node itself keeps beside them', async () => {
  const database = await memoryDatabase()
  const metrics = new NodeMetrics()
  const { store } = await open(database, { metrics })
  const row = Buffer.from('t a row of the index')
  await store.changeSystemRows([{ type: 'put', key: row, content: Buffer.from('content') }])
  await store.written()
  await database.batch([{ type: 'put', key: row, value: Buffer.from('rotten') }], { sync: true })
  assert.equal(store.readSystemRow(row), null)
  const { values } = await metrics.damagedRows.get()
  assert.deepEqual(
    values.map(({ value }) => value),
    [1]
  )
  await store.close()
})

test('values whose rows a salvage could not read do not stay for ever', async () => {
  const database = { ...(await memoryDatabase()), close: async () => {} }
  const { store } = await open(database, {})
  for (const name of ['kept', 'lost']) put(store, keyOf(name), writeOf(name.repeat(2000)))
  await store.close()
  await database.batch([{ type: 'del', key: keyOf('lost').row }], { sync: true })
  const salvaged = await open(database, { isSalvaged: true })
  await salvaged.store.drained()
  await salvaged.store.close()
  const values = await rowsUnder(database, 'v')
  assert.deepEqual(
    values.map(([, row]) => row.subarray(-4).toString()),
    ['kept']
  )
})
