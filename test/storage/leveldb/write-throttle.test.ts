import assert from 'node:assert/strict'
import { test } from 'node:test'
import { valueFilesLevel } from '../../../core/feature-level.ts'
import { compactionDebt, WriteThrottle } from '../../../storage/leveldb/write-throttle.ts'
import type { Database, LevelStats, Levels } from '../../../storage/rows/database.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import { VirtualTime } from '../../simulator/world/virtual-time.ts'

const mebi = 1024 * 1024

function statsOf(levelZeroTables: number, deeperMib: readonly number[]): LevelStats {
  const levelMib = [levelZeroTables * 16, ...deeperMib, 0, 0]
  return {
    levelBytes: levelMib.map((size) => size * mebi),
    levelZeroTables,
    writeBufferBytes: 16 * mebi,
    memoryBytes: 0,
    readBytes: 0,
    writtenBytes: 0,
    compactionSeconds: 0
  }
}

function levelsWith(stats: () => LevelStats): Levels {
  return {
    workingBytes: 0,
    stats,
    sizeOf: async () => 0,
    checkTables: async () => 0,
    scanLeaves: async () => null,
    compact: async () => true
  }
}

test('the debt counts the excess of each level and the tables that it overlaps', () => {
  assert.equal(compactionDebt(statsOf(3, [10, 100, 1000])), 0)
  assert.equal(compactionDebt(statsOf(4, [10, 100, 1000])), 74 * mebi)
  assert.equal(compactionDebt(statsOf(0, [0, 200, 800])), 500 * mebi)
})

test('a writer at full speed is slowed evenly, and level 0 never fills up', async () => {
  const time = new VirtualTime()
  // The compactions move 500 MiB from level 2 into 400 MiB of level 3, at 20 MiB a second.
  const seconds = () => time.clock.monotonic() / 1000
  let writtenMib = 0
  const disk: Pick<Database, 'batch' | 'levels'> = {
    batch: async () => {
      await new Promise<void>((resolve) => time.timers.set(resolve, 1))
      writtenMib += 1 / 4
    },
    levels: levelsWith(() => {
      const moved = Math.min(500, seconds() * 10)
      return {
        ...statsOf(Math.floor(writtenMib / 16), [0, 600 - moved, 400 + moved]),
        readBytes: seconds() * 20 * mebi,
        compactionSeconds: Math.floor(seconds())
      }
    })
  }
  const throttle = new WriteThrottle({
    room: () => null,
    disk,
    memoryBytesMax: 32 * mebi,
    clock: time.clock,
    timers: time.timers
  })
  const put = { type: 'put', key: Buffer.of(), value: Buffer.alloc(mebi / 4) } as const
  const waitsMs: number[] = []
  const write = async () => {
    while (seconds() < 40) {
      assert.ok(throttle.pendingBytesMax > 0, `writes are refused after ${seconds()} s`)
      const startedMs = time.clock.monotonic()
      await throttle.batch([put])
      waitsMs.push(time.clock.monotonic() - startedMs)
    }
  }
  await Promise.all([write(), time.runUntil(() => seconds() >= 42, 60_000)])
  assert.ok(writtenMib > 6 * 16 && writtenMib < 12 * 16, `${writtenMib} MiB`)
  assert.ok(Math.max(...waitsMs) < 500)
})

/** A cluster whose disks report the statistics that a test sets. */
class IndebtedCluster extends SimCluster {
  readonly stats = new Map<string, LevelStats>()
  readonly stalled = new Set<string>()

  constructor(nodes: number, more: readonly string[] = []) {
    super({ seed: 1, nodes, settings: ['repair.enabled=false', `replication.n=${nodes}`, ...more] })
    for (const { disk, id } of this.nodes) {
      const open = disk.open.bind(disk)
      disk.open = async (timers) => {
        const database = await open(timers)
        return {
          ...database,
          levels: levelsWith(() => this.stats.get(id) ?? statsOf(0, [])),
          batch: async (operations) => {
            while (this.stalled.has(id)) await new Promise<void>((end) => timers.set(end, 100))
            return database.batch(operations)
          }
        }
      }
    }
  }

  put(key: string, bytes: number, w: 'all' | 'quorum') {
    const value = Buffer.alloc(bytes)
    return this.nodeAt(0).data.put('b', key, { value, contentType: 'text/plain', meta: [], w })
  }
}

const deepDebt = [0, 1100, 9000, 0]
/** Without value files, large values reach the tables and use up the rate. */
const withoutFiles = [`cluster.maxFeatureLevel=${valueFilesLevel - 1}`]

for (const [where, nodes, id] of [
  ['the coordinator', 1, 'n1'],
  ['another replica', 3, 'n3']
] as const) {
  test(`when ${where} is behind, a flood of writes is stored or refused but never times out`, async () => {
    const cluster = new IndebtedCluster(nodes, withoutFiles)
    assert.ok(await cluster.start())
    cluster.stats.set(id, statsOf(11, deepDebt))
    await cluster.time.advance(200)
    const startedMs = cluster.time.clock.monotonic()
    const puts = Array.from({ length: 100 }, (_, i) => cluster.put(`k${i}`, 8000, 'all'))
    const outcomes = await cluster.settle(Promise.allSettled(puts))
    const codes = outcomes.map((one) => (one.status === 'rejected' ? one.reason.code : 'stored'))
    assert.deepEqual(new Set(codes), new Set(['stored', 'overloaded']))
    assert.ok(cluster.time.clock.monotonic() - startedMs < 2000)
  })
}

test('writes are refused while level 0 is full, and accepted again afterwards', async () => {
  const cluster = new IndebtedCluster(1)
  assert.ok(await cluster.start())
  cluster.stats.set('n1', statsOf(12, deepDebt))
  await cluster.time.advance(200)
  await assert.rejects(cluster.settle(cluster.put('k', 1, 'all')), { code: 'overloaded' })
  cluster.stats.clear()
  await cluster.time.advance(200)
  await cluster.settle(cluster.put('k', 1, 'all'))
})

for (const [condition, levelZeroTables] of [
  ['is slowed', 11],
  ['refuses writes for two seconds', 12]
] as const) {
  test(`a repair slows down but ships each row once, while its target ${condition}`, async () => {
    const cluster = new IndebtedCluster(3, ['hints.enabled=false'])
    assert.ok(await cluster.start())
    const { time } = cluster
    const [, , target] = cluster.nodes
    assert.ok(target)
    const rows = 400
    await cluster.settle(target.stop())
    const puts = Array.from({ length: rows }, (_, i) => cluster.put(`k${i}`, 1000, 'quorum'))
    await cluster.settle(Promise.all(puts))
    await time.advance(5000)
    await cluster.settle(target.start())
    await time.advance(5000)
    cluster.stats.set('n3', statsOf(levelZeroTables, deepDebt))
    time.timers.set(() => cluster.stats.set('n3', statsOf(11, deepDebt)), 2000)
    await time.advance(200)
    const { runs } = cluster.nodeAt(2).repair.service
    const { id } = runs.start({ mode: 'incremental', dryRun: false, partitions: null })
    await time.runUntil(() => runs.status(id).state !== 'running', 25_000)
    const { state, reason, counters } = runs.status(id)
    assert.deepEqual(
      [state, reason, counters.rowsReceived, counters.refused],
      ['done', null, rows, 0]
    )
  })
}

test('a write waits for a flush that leaves no memory, but for less than a second', async () => {
  const cluster = new IndebtedCluster(1)
  assert.ok(await cluster.start())
  const { time } = cluster
  const putMs = async (flushMs: number) => {
    cluster.stats.set('n1', { ...statsOf(0, []), memoryBytes: Number.MAX_SAFE_INTEGER })
    await time.advance(1000)
    await cluster.settle(cluster.put('starts the flush', 1, 'all'))
    const startedMs = time.clock.monotonic()
    time.timers.set(() => cluster.stats.clear(), flushMs)
    await cluster.settle(cluster.put('k', 1, 'all'))
    return time.clock.monotonic() - startedMs
  }
  const untilFlushedMs = await putMs(200)
  assert.ok(untilFlushedMs >= 200 && untilFlushedMs < 400, `${untilFlushedMs} ms`)
  const boundedMs = await putMs(60_000)
  assert.ok(boundedMs >= 500 && boundedMs < 1000, `${boundedMs} ms`)
})

test('writes are refused while a batch hangs on the disk', async () => {
  const cluster = new IndebtedCluster(1)
  assert.ok(await cluster.start())
  cluster.stalled.add('n1')
  const first = cluster.put('first', 1, 'all')
  await cluster.time.advance(2500)
  await assert.rejects(cluster.settle(cluster.put('k', 1, 'all')), { code: 'overloaded' })
  cluster.stalled.clear()
  await cluster.settle(first)
})

test('values that go to files are taken while the tables are behind', async () => {
  const cluster = new IndebtedCluster(1)
  assert.ok(await cluster.start())
  await cluster.settle(cluster.put('first', 1, 'all'))
  cluster.stats.set('n1', statsOf(11, deepDebt))
  await cluster.time.advance(2000)
  // The tables take about 100 KB a second.
  const puts = Array.from({ length: 40 }, (_, i) => cluster.put(`k${i}`, 50_000, 'all'))
  const results = await cluster.settle(Promise.allSettled(puts))
  assert.deepEqual(
    results.filter(({ status }) => status === 'rejected'),
    []
  )
})

test('hints get a small share of the rate while their target slows the writes of clients', async () => {
  const cluster = new IndebtedCluster(3, withoutFiles)
  assert.ok(await cluster.start())
  const hints = () => cluster.nodeAt(0).handoff.store.countFor('n3')
  cluster.stats.set('n3', statsOf(12, deepDebt))
  await cluster.time.advance(200)
  const hinted = Array.from({ length: 100 }, (_, i) => cluster.put(`hinted ${i}`, 5000, 'quorum'))
  await cluster.settle(Promise.all(hinted))
  assert.ok(await cluster.time.runUntil(() => hints() === hinted.length, 10_000))
  cluster.stats.set('n3', statsOf(11, deepDebt))
  await cluster.time.advance(200)
  const untilMs = cluster.time.clock.monotonic() + 15_000
  for (let i = 0; cluster.time.clock.monotonic() < untilMs; i++) {
    await cluster.settle(cluster.put(`k${i}`, 50_000, 'all'))
  }
  // The rate is about 100 KB a second, so a fifth of it carries 60 of the hints.
  assert.ok(hints() >= 30 && hints() <= 80, `${hints()} hints are left`)
  assert.ok(await cluster.time.runUntil(() => hints() === 0, 120_000))
})

test('an empty background write at a rate of 0 does not lift the limit on later ones', () => {
  const time = new VirtualTime()
  const throttle = new WriteThrottle({
    room: () => null,
    disk: { batch: async () => {}, levels: levelsWith(() => statsOf(1000, [0, 600, 400])) },
    memoryBytesMax: 32 * mebi,
    clock: time.clock,
    timers: time.timers
  })
  assert.equal(throttle.pendingBytesMax, 0)
  assert.equal(throttle.admitBackground(0), true)
  assert.equal(throttle.admitBackground(mebi), false)
})
