import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import { setImmediate as nextTick } from 'node:timers/promises'
import { FlushGuard } from '../../../storage/leveldb/flush-guard.ts'
import { adaptLevel, openFiles } from '../../../storage/leveldb/level.ts'
import type { Database } from '../../../storage/rows/database.ts'
import { temporaryTarget } from '../../backup/backed-up-cluster.ts'
import { seededRandom } from '../../support/seeded-random.ts'

const writeBufferBytes = 256 * 1024
const everything = [Buffer.of(0), Buffer.of(0xff), 1] as const

/** Guards a real LevelDB whose reads end only when the test lets them. */
async function open(t: TestContext) {
  const directory = temporaryTarget(t)
  const sizes = { cacheBytes: 0, writeBufferBytes, tableBytes: 2 ** 20, maxOpenTables: 64 }
  const level = await openFiles(directory, sizes)
  const reads: (() => void)[] = []
  const hold = () => new Promise<never[]>((resolve) => reads.push(() => resolve([])))
  const disk = adaptLevel(level)
  const batch = t.mock.fn(disk.batch)
  const held: Database = { ...disk, batch, slice: hold, sliceReadable: hold, getMany: hold }
  return {
    guard: new FlushGuard(held, directory, writeBufferBytes),
    batchCount: () => batch.mock.callCount(),
    endReads: () => reads.splice(0).map((end) => end()),
    newestLog: () =>
      readdirSync(directory)
        .filter((name) => name.endsWith('.log'))
        .sort()
        .at(-1),
    close: () => level.close()
  }
}

for (const valueBytes of [0, 300, 1000, 5000]) {
  test(`with values of ${valueBytes} bytes, each flush waits for the open reads, and most batches do not`, async (t) => {
    const { guard, batchCount, endReads, newestLog, close } = await open(t)
    const { database } = guard
    const random = seededRandom(valueBytes)
    const put = () => ({
      type: 'put' as const,
      key: Buffer.from(random.bytes(12)),
      value: Buffer.alloc(valueBytes)
    })
    const reads = [
      () => database.slice(...everything),
      () => database.sliceReadable(...everything),
      () => database.getMany([])
    ]
    const counts = { batches: 0, waits: 0, flushes: 0 }
    while (counts.flushes < 4) {
      void reads[counts.batches % reads.length]?.()
      const log = newestLog()
      const written = database.batch(
        Array.from({ length: Math.ceil(4000 / (valueBytes + 50)) }, put)
      )
      await nextTick()
      const hasWaited = batchCount() === counts.batches++
      endReads()
      await written
      if (hasWaited) counts.waits++
      if (newestLog() === log) continue
      counts.flushes++
      assert.ok(hasWaited, 'a flush has begun beside an open read')
    }
    await close()
    assert.ok(counts.waits < counts.batches / 2, JSON.stringify(counts))
  })
}

test('a flush on demand waits for the open reads, and holds batches back only until it starts', async (t) => {
  const { guard, batchCount, endReads, close } = await open(t)
  void guard.database.slice(...everything)
  const flush = Promise.withResolvers<void>()
  const start = t.mock.fn(() => flush.promise)
  const flushed = guard.flushing(start)
  const written = guard.database.batch([{ type: 'del', key: Buffer.of(1) }])
  await nextTick()
  assert.deepEqual([start.mock.callCount(), batchCount()], [0, 0])
  endReads()
  await written
  assert.equal(start.mock.callCount(), 1)
  flush.resolve()
  await flushed
  await close()
})
