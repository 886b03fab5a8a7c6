import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Level } from 'level'
import type { Timers } from '../../../core/ports.ts'
import type { LevelDb } from '../../../storage/leveldb/level.ts'
import { SpaceCounters } from '../../../storage/leveldb/space-counters.ts'
import { SpaceReclaim } from '../../../storage/leveldb/space-reclaim.ts'
import { indexRowKey } from '../../../storage/rows/key-index.ts'
import { hintEntryPrefix, makeObjectKey, type RowRange } from '../../../storage/rows/keys.ts'
import { loaded, openStore, put, writeOf } from '../open-store.ts'
import { temporaryLevel } from '../temporary-level.ts'

const mebi = 1024 * 1024
const rowCount = 200
const valueBytes = 20_000
const keys = Array.from({ length: rowCount }, (_, i) =>
  makeObjectKey(Buffer.alloc(8, i), Buffer.from('b'), Buffer.from(`k${i}`))
)
const log = { debug() {}, info() {}, warn: (fields: object) => assert.ifError(fields), error() {} }

/** A store with 4 MB in a real LevelDB whose write buffer holds them all. Timers fire after a millisecond. */
async function setUp(t: TestContext) {
  let polls = 0
  const timers: Timers = {
    set: (callback) => {
      polls++
      return setTimeout(callback, 1)
    },
    clear() {},
    atEndOfTick: (callback) => setImmediate(callback)
  }
  const running: SpaceReclaim[] = []
  t.after(() => Promise.all(running.map((reclaim) => reclaim.stop())))
  const { directory, database } = await temporaryLevel(t, 16 * mebi)
  const counters = new SpaceCounters()
  const { store } = await openStore(database, { timers }, (key, before, after) =>
    counters.noteRow(key, before, after)
  )
  for (const key of keys) put(store, key, writeOf(randomBytes(valueBytes)))
  await store.drained()
  const budget = { rateFraction: 1, isBusy: false }
  const throttle = { isSlowing: false }
  const disk = { full: null as object | null, spareBytes: async () => 1024 * mebi }
  const clock = { now: Date.now, monotonic: () => performance.now() }
  const start = (own = counters) => {
    const parts = {
      store,
      throttle,
      disk,
      budget,
      clock,
      timers,
      log
    }
    const reclaim = new SpaceReclaim({ ...parts, levels: database.levels, counters: own })
    running.push(reclaim)
    reclaim.start()
    return reclaim
  }
  return {
    ...{ counters, budget, throttle, disk, start, database },
    async remove(count: number) {
      const next = { versions: [], localActor: null }
      for (const key of keys.slice(0, count))
        await loaded(store, key, () => store.mutate(key, () => ({ next, result: null })))
      await store.drained()
    },
    async somePolls() {
      const wanted = polls + 20
      await until(() => polls >= wanted)
    },
    async rowsOnDisk() {
      // LevelDB may delete a file after it was listed.
      const sizeOf = (name: string) => stat(join(directory, name)).catch(() => ({ size: 0 }))
      const sizes = (await readdir(directory)).map(sizeOf)
      const bytes = (await Promise.all(sizes)).reduce((sum, { size }) => sum + size, 0)
      return Math.round(bytes / valueBytes / 10) * 10
    }
  }
}

async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await sleep(2)
}

test('deleted rows give their space back without further writes', async (t) => {
  const { counters, remove, start, rowsOnDisk } = await setUp(t)
  await remove(80)
  assert.equal(Math.round(counters.liveBytes / valueBytes), 121)
  assert.equal(Math.round(counters.deadBytes / valueBytes), 80)
  const reclaim = start()
  await until(() => counters.deadBytes === 0)
  await reclaim.stop()
  assert.equal(await rowsOnDisk(), 120)
})

test('a table that a scan was reading during its compaction is deleted afterwards', async (t) => {
  const { counters, remove, start, somePolls, rowsOnDisk } = await setUp(t)
  await remove(80)
  const { compactRange } = Level.prototype as LevelDb
  t.mock.method(
    Level.prototype as LevelDb,
    'compactRange',
    async function (this: LevelDb, from: Buffer, to: Buffer) {
      const scan = this.iterator()
      await compactRange.call(this, from, to)
      await scan.close()
    }
  )
  const reclaim = start()
  await until(() => counters.deadBytes === 0)
  await somePolls()
  await reclaim.stop()
  assert.equal(await rowsOnDisk(), 120)
})

test('a paused governor holds compaction back until half of the database is dead', async (t) => {
  const { counters, budget, throttle, remove, start, somePolls } = await setUp(t)
  budget.rateFraction = 0
  await remove(80)
  start()
  await somePolls()
  assert.ok(counters.deadBytes > mebi)
  // A step in the middle of the removal could leave too few dead rows for another round.
  throttle.isSlowing = true
  await remove(150)
  throttle.isSlowing = false
  await until(() => counters.deadBytes === 0)
})

test('even a requested compaction waits while writers are being slowed', async (t) => {
  const { throttle, remove, start, somePolls, rowsOnDisk } = await setUp(t)
  throttle.isSlowing = true
  await remove(10)
  const reclaim = start()
  reclaim.request()
  await somePolls()
  assert.deepEqual(reclaim.requested, { state: 'running', progress: 0, reason: null })
  throttle.isSlowing = false
  await until(() => reclaim.requested.state === 'done')
  assert.equal(await rowsOnDisk(), 190)
})

test('a requested compaction fails with a reason if the disk has no room for it', async (t) => {
  const { disk, start } = await setUp(t)
  const warn = t.mock.method(log, 'warn', () => {})
  disk.spareBytes = async () => mebi
  const reclaim = start()
  reclaim.request()
  await until(() => reclaim.requested.state === 'failed')
  assert.match(reclaim.requested.reason ?? '', /too little free space/)
  assert.equal(warn.mock.callCount(), 1)
})

test('the counters survive a restart', async (t) => {
  const { counters, remove, start } = await setUp(t)
  await remove(10)
  await start().stop()
  const restored = new SpaceCounters()
  await start(restored).stop()
  assert.deepEqual(
    [restored.liveBytes, restored.deadBytes, restored.freedBytes],
    [counters.liveBytes, counters.deadBytes, counters.freedBytes]
  )
})

test('the counters are saved between the steps of a requested compaction', async (t) => {
  const { counters, database, start } = await setUp(t)
  assert.ok(database.levels !== null)
  // Each area seems large enough for a step of its own.
  t.mock.method(database.levels, 'sizeOf', async () => 1024 * mebi)
  const unsavedAtStep: boolean[] = []
  t.mock.method(database.levels, 'compact', async () => unsavedAtStep.push(counters.isChanged) < 2)
  t.mock.method(log, 'warn', () => {})
  const reclaim = start()
  reclaim.request()
  await until(() => reclaim.requested.state === 'failed')
  assert.equal(unsavedAtStep[1], false)
})

test('a full disk gets back the space of deletes that a crash left uncounted', async (t) => {
  const { disk, remove, start, rowsOnDisk } = await setUp(t)
  await remove(100)
  disk.full = {}
  const swept = Promise.withResolvers<void>()
  t.mock.method(log, 'debug', () => swept.resolve())
  start(new SpaceCounters())
  await swept.promise
  assert.equal(await rowsOnDisk(), 100)
})

test('only the dense deletions of the key index are compacted', async () => {
  const entry = (bucket: string, i: number) =>
    indexRowKey({ bucket: Buffer.from(bucket), key: Buffer.from(String(1e7 + i)) })
  const counters = new SpaceCounters()
  const { indexDeletions } = counters
  for (let i = 0; i < 10_240; i++) counters.noteBatch([{ type: 'del', key: entry('queue', i) }])
  for (let i = 0; i < 10_240; i++)
    counters.noteBatch([{ type: 'del', key: entry('users', 100 * i) }])
  assert.deepEqual([indexDeletions.poll(), indexDeletions.poll()], [false, true], 'once they pause')
  const numberOf = (key: Buffer) => Number(key.subarray(-8)) + (key.includes('users') ? 1e7 : 0)
  const sizeOf = async ({ from, to }: RowRange) => 20 * (numberOf(to) - numberOf(from))
  const queue = { from: entry('queue', 1023), to: entry('queue', 10_239) }
  assert.deepEqual(await indexDeletions.takeDenseRanges({ sizeOf }), [queue])
  assert.deepEqual(await indexDeletions.takeDenseRanges({ sizeOf }), [])
})

test('the delivered hints of a short outage start no compaction, and those of a long one do', () => {
  const counters = new SpaceCounters()
  const isDueAfter = (hints: number) => {
    for (let i = 0; i < hints; i++)
      counters.noteBatch([{ type: 'del', key: Buffer.from([hintEntryPrefix, i >> 16, i >> 8, i]) }])
    return counters.indexDeletions.poll() || counters.indexDeletions.poll()
  }
  assert.deepEqual([isDueAfter(30_000), isDueAfter(150_000)], [false, true])
})
