import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { getPriority } from 'node:os'
import { type TestContext, test } from 'node:test'
import { setImmediate as nextTick } from 'node:timers/promises'
import { Worker } from 'node:worker_threads'
import { openFiles, openLevel } from '../../../storage/leveldb/level.ts'
import { ScanThread } from '../../../storage/leveldb/scan-thread.ts'
import type { Database } from '../../../storage/rows/database.ts'
import { dueRowKey, isObjectRowKey, valueRowKey } from '../../../storage/rows/keys.ts'
import { keyAtPosition, openWorld, treeKey, untilIdle } from '../merkle/tree-world.ts'
import { bytesOf, loadAndPut, loadRow, loadSystemRow, writeOf } from '../open-store.ts'
import { temporaryLevel } from '../temporary-level.ts'

const options = { cacheBytes: 2 ** 20, writeBufferBytes: 2 ** 20, tableBytes: 0, maxOpenTables: 64 }
const rowCount = 600
/** Each key has a leaf of its own in partition 0. */
const key = (leaf: number) => keyAtPosition(leaf * 2 ** 20, `key ${leaf}`)
const wholePartition = { partitions: 4, partition: 0, first: 0, end: 1024 }
const scanOf = async ({ levels }: Database, request = wholePartition) =>
  (await levels?.scanLeaves(request, treeKey)) ?? null

/** Opens a store on LevelDB with the real thread. Its timers are mocked, so a busy machine does not change the result. */
async function openThreadWorld(t: TestContext) {
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const { database, directory } = await temporaryLevel(t)
  const onLoop = { rows: 0 }
  const slice: Database['slice'] = async (from, to, limit) => {
    const rows = await database.slice(from, to, limit)
    if (isObjectRowKey(from)) onLoop.rows += rows.length
    return rows
  }
  const world = await openWorld({ ...database, slice }, {}, (request) => scanOf(database, request))
  await untilIdle(world)
  for (let i = 0; i < rowCount; i++) {
    const value = i % 100 === 3 ? 'x'.repeat(5000) : 'v'
    await loadAndPut(
      world.store,
      key(i),
      writeOf(i % 100 === 4 ? null : value, { ttlMs: i % 2 ? 60_000 : 0 })
    )
  }
  await untilIdle(world)
  onLoop.rows = 0
  return { world, database, directory, onLoop }
}

test('the thread verifies intact rows, large values and index entries alone', async (t) => {
  const { world, onLoop } = await openThreadWorld(t)
  world.trees.filters.discard(0)
  const found = await world.keeper.verifyInSteps(0, async () => {})
  assert.deepEqual([found, onLoop.rows], [{ rows: rowCount, faulty: [] }, 0])
  const isInFilter = (leaf: number) => world.trees.mayHold(key(leaf).row)
  assert.ok([...Array(rowCount).keys()].every(isInFilter))
  assert.equal(isInFilter(rowCount), false, 'the scan has rebuilt the filter')
  if (process.platform !== 'linux') return
  const priorities = readdirSync('/proc/self/task').map((id) => getPriority(Number(id)))
  assert.ok(priorities.includes(19))
})

test('lost, reverted and damaged rows and damaged values are found', async (t) => {
  const { world, database } = await openThreadWorld(t)
  const stored = (row: Buffer) => bytesOf(database, row)
  const replace = (row: Buffer, value: Buffer) => database.batch([{ type: 'put', key: row, value }])
  const lose = (row: Buffer) => database.batch([{ type: 'del', key: row }])
  const flip = async (row: Buffer) =>
    replace(row, (await stored(row)).fill(0xff, 10, 11).fill(0, 11, 14))
  const largeValue = async (leaf: number) =>
    valueRowKey(
      key(leaf),
      (await loadRow(world.store, key(leaf)))?.versions[0]?.dot ?? assert.fail()
    )
  const old = await stored(key(20).row)
  await loadAndPut(world.store, key(20), writeOf('new'))
  await untilIdle(world)
  // One at a time, because the recount after a finding would cover the later leaves too.
  for (const [leaf, damage] of [
    [500, () => lose(key(500).row)],
    [403, async () => lose(await largeValue(403))],
    [303, async () => flip(await largeValue(303))],
    [200, () => flip(key(200).row)],
    [20, () => replace(key(20).row, old)]
  ] as const) {
    await damage()
    assert.equal((await world.keeper.verify(0))[0], leaf)
  }
  const entry = dueRowKey({ kind: 'tombstone', timeMs: 1_000_000, key: key(4) })
  await lose(entry)
  await world.keeper.verify(0)
  assert.notEqual(await loadSystemRow(world.store, entry), null)
})

test('writes during a scan cause no alarm, and only the rows around them reach the event loop', async (t) => {
  const { world, onLoop } = await openThreadWorld(t)
  let isScanning = true
  const verified = world.keeper.verify(0).finally(() => {
    isScanning = false
  })
  for (let i = 0; isScanning; i++) {
    await loadAndPut(world.store, key(100 * (i % 3)), writeOf(`${i}`, { coversAllHeld: true }))
    await nextTick()
  }
  assert.deepEqual([await verified, world.mismatches], [[], []])
  assert.ok(onLoop.rows <= 3 * 64, `${onLoop.rows} rows`)
  await untilIdle(world)
})

test('the database closes and opens again while the thread starts or reads', async (t) => {
  const { database, directory } = await openThreadWorld(t)
  await database.close()
  for (const finishedScans of [0, 1]) {
    const reopened = await openLevel(directory, options)
    const scans = Array.from({ length: 50 }, () => scanOf(reopened))
    for (const scan of scans.slice(0, finishedScans)) assert.equal((await scan)?.end, 1024)
    await reopened.close()
    await Promise.all(scans)
    assert.equal(await scanOf(reopened), null)
    // This fails if any thread still holds the lock.
    await (await openFiles(directory, options)).close()
  }
})

test('the event loop takes over from a thread that is late, until it has answered', async (t) => {
  const { database } = await openThreadWorld(t)
  const late = scanOf(database)
  t.mock.timers.tick(2000)
  assert.deepEqual([await late, await scanOf(database)], [null, null])
  while ((await scanOf(database)) === null) await nextTick()
  // The idle thread ends, and the next scan starts another.
  t.mock.timers.tick(10_000)
  assert.equal((await scanOf(database))?.end, 1024)
})

test('a thread that fails is logged once and not started again', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const { database } = await temporaryLevel(t)
  const warn = t.mock.fn()
  t.mock.method(Worker.prototype, 'postMessage', function (this: Worker) {
    this.emit('error', new Error('out of memory'))
  })
  const thread = new ScanThread({ warn })
  for (let i = 0; i < 2; i++)
    assert.equal(await thread.scanLeaves(wholePartition, treeKey, database), null)
  await thread.close()
  assert.equal(warn.mock.callCount(), 1)
})

test('a scan fails if one of its reads does, and the thread goes on', async (t) => {
  const { database } = await openThreadWorld(t)
  const slice = t.mock.fn(database.slice)
  slice.mock.mockImplementationOnce(() => Promise.reject(new Error('IO error')))
  const reads = { slice, getMany: database.getMany }
  const thread = new ScanThread(null)
  t.after(() => thread.close())
  assert.equal(await thread.scanLeaves(wholePartition, treeKey, reads), null)
  assert.equal((await thread.scanLeaves(wholePartition, treeKey, reads))?.end, 1024)
})
