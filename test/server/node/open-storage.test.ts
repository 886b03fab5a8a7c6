import assert from 'node:assert/strict'
import { test } from 'node:test'
import { deriveKeys } from '../../../core/secrets.ts'
import { PriorityMarks } from '../../../repair/schedule/priority-marks.ts'
import { loadConfig } from '../../../server/config/load-config.ts'
import { NodeMetrics } from '../../../server/node/metrics/node-metrics.ts'
import { type NodeStorage, openNodeStorage } from '../../../server/node/open-storage.ts'
import type { Database } from '../../../storage/rows/database.ts'
import { filtersRange, isObjectRowKey } from '../../../storage/rows/keys.ts'
import { noBallots } from '../../repair/no-ballots.ts'
import {
  keyOf,
  loadAndPut,
  loadSystemRow,
  memoryDatabase,
  rowsUnder,
  writeOf
} from '../../storage/open-store.ts'
import { seededRandom } from '../../support/seeded-random.ts'
import { silentLog } from '../../support/silent-log.ts'

async function open(
  database: Database,
  { marks = new PriorityMarks(), metrics = new NodeMetrics(), isSalvaged = false }
): Promise<NodeStorage> {
  return openNodeStorage(
    {
      machineClock: { now: () => 0, monotonic: () => 0 },
      timers: {
        set: (callback) => ({ timer: setImmediate(callback) }),
        clear() {},
        atEndOfTick: (callback) => void setImmediate(callback)
      },
      random: seededRandom(1),
      database,
      isSalvaged,
      log: silentLog,
      config: loadConfig({
        flags: { id: 'n1', set: ['cluster.partitions=8'] },
        env: {},
        readFile: () => ''
      }),
      keys: await deriveKeys('a cluster', 'a secret'),
      readDisk: async () => ({ freeBytes: 1e12, totalBytes: 2e12 }),
      environment: {},
      onFailure: (error) => assert.fail(error)
    },
    { metrics, marks }
  )
}

test('an unreadable range marks its partition as damaged, even before its tree is built', async () => {
  const memory = await memoryDatabase()
  const database: Database = {
    ...memory,
    slice: (from, to, limit) =>
      isObjectRowKey(from) && (from[1] ?? 0) >> 5 === 2
        ? Promise.reject(new Error('Corruption: bad block contents'))
        : memory.slice(from, to, limit)
  }
  const marks = new PriorityMarks()
  const marked: number[] = []
  const forgotten: number[] = []
  marks.connect({
    ballots: noBallots,
    service: { markPriority: (partition) => marked.push(partition), noteMissed() {} },
    watermarks: { markDamaged: (partition) => forgotten.push(partition) }
  })
  const { store, keeper } = await open(database, { marks })
  for (let partition = 0; partition < 8; partition++) await keeper.ready(partition)
  assert.deepEqual(forgotten, [2])
  assert.deepEqual(marked, [2])
  await store.close()
})

test('a start that fails on unreadable files closes the store, so that no write follows it', async () => {
  const memory = await memoryDatabase()
  let isClosed = false
  const database: Database = {
    ...memory,
    slice: (from, to, limit) =>
      from.equals(filtersRange.from)
        ? Promise.reject(new Error('Corruption: bad block type'))
        : memory.slice(from, to, limit),
    close: async () => {
      isClosed = true
    }
  }
  await assert.rejects(open(database, {}), /bad block type/)
  assert.ok(isClosed)
})

test('damaged system rows are counted', async () => {
  const database = await memoryDatabase()
  const metrics = new NodeMetrics()
  const { store } = await open(database, { metrics })
  const row = Buffer.from('t a row of the index')
  await store.changeSystemRows([{ type: 'put', key: row, content: Buffer.from('content') }])
  await store.written()
  await database.batch([{ type: 'put', key: row, value: Buffer.from('rotten') }])
  assert.equal(await loadSystemRow(store, row), null)
  const { values } = await metrics.damagedRows.get()
  assert.deepEqual(
    values.map(({ value }) => value),
    [1]
  )
  await store.close()
})

test('values orphaned by a salvage are deleted', async () => {
  const database = { ...(await memoryDatabase()), close: async () => {} }
  const { store } = await open(database, {})
  for (const name of ['kept', 'lost'])
    await loadAndPut(store, keyOf(name), writeOf(name.repeat(2000)))
  await store.close()
  await database.batch([{ type: 'del', key: keyOf('lost').row }])
  const salvaged = await open(database, { isSalvaged: true })
  await salvaged.store.drained()
  await salvaged.store.close()
  const values = await rowsUnder(database, 'v')
  assert.deepEqual(
    values.map(([, row]) => row.subarray(-4).toString()),
    ['kept']
  )
})
