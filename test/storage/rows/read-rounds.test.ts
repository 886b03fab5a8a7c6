import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Database } from '../../../storage/rows/database.ts'
import { keysPerCallMax, ReadRounds } from '../../../storage/rows/read-rounds.ts'
import { rowOnly, rowUncached } from '../../../storage/rows/row-loader.ts'
import { StillTime } from '../../repair/anti-entropy/still-time.ts'
import { keyOf, memoryDatabase, openStore, put, withoutTrees, writeOf } from '../open-store.ts'

/** Opens a store on a virtual clock. Only the keys whose names contain "cold" are read from its disk. */
async function openOnDisk(msPerKey: number) {
  const memory = await memoryDatabase()
  const time = new StillTime()
  const disk = { msPerKey, callSizes: [] as number[] }
  const database: Database = {
    ...memory,
    async getMany(keys) {
      disk.callSizes.push(keys.length)
      await new Promise<void>((done) => time.set(done, keys.length * disk.msPerKey))
      return memory.getMany(keys)
    }
  }
  const readRounds = new ReadRounds(time)
  const trees = { ...withoutTrees.trees, mayHold: (row: Buffer) => row.includes('cold') }
  const timers = readRounds.timersAfterReads
  const { store, told } = await time.until(openStore(database, { timers, readRounds, trees }))
  const load = (name: string, needs = rowOnly) => store.withRows(keyOf(name), needs, () => {})
  /** Writes a key, and returns the milliseconds until it is durable. */
  const write = async (name: string) => {
    const [key, startMs] = [keyOf(name), time.now()]
    await store.withRows(key, rowOnly, () => put(store, key, writeOf('value')).durable)
    return time.now() - startMs
  }
  /** Reads twelve cold keys in each of some ticks, and returns the sizes of the last tick's calls. */
  const readInTicks = async (ticks: number) => {
    for (let tick = 0; tick < ticks; tick++) {
      disk.callSizes = []
      await time.until(Promise.all(Array.from({ length: 12 }, (_, i) => load(`cold ${i}`))))
    }
    return disk.callSizes
  }
  return { time, disk, told, load, write, readInTicks }
}

test('the writes of a tick share one commit, although some of their rows are not cached', async () => {
  const { time, told, write } = await openOnDisk(0.125)
  const waitsMs = await time.until(Promise.all(['cached', 'cold 1', 'cold 2'].map(write)))
  assert.equal(told.batches.length, 1)
  assert.deepEqual(waitsMs, [0.25, 0.25, 0.25])
})

test('a slow disk delays a cached key by two milliseconds at first, and then not at all', async () => {
  const { time, write } = await openOnDisk(1000)
  const waitsMs: number[] = []
  for (let i = 0; i < 5; i++) {
    void write(`cold ${i}`)
    waitsMs.push(await time.until(write('cached')))
  }
  assert.deepEqual(waitsMs, [2, 2, 0, 0, 0])
})

test('a commit does not wait for the reads of later ticks', async () => {
  const { time, load, write } = await openOnDisk(1)
  void load('cold')
  for (let i = 1; i < 20; i++) time.set(() => void load(`cold ${i}`), i * 0.75)
  assert.equal(await time.until(write('cached')), 1)
})

test('a commit does not wait for the reads of background work', async () => {
  const { time, load, write } = await openOnDisk(1)
  void load('cold', rowUncached)
  assert.equal(await time.until(write('cached')), 0)
})

test('reads are spread over the threads only while the disk is slow', async () => {
  const { disk, readInTicks } = await openOnDisk(0.01)
  assert.deepEqual(await readInTicks(5), [12])
  disk.msPerKey = 1
  assert.deepEqual(await readInTicks(5), [4, 4, 4])
  disk.msPerKey = 0.01
  assert.deepEqual(await readInTicks(10), [12])
})

test('a disk that was fast for a long time is found to be slow within three ticks', async () => {
  const { disk, readInTicks } = await openOnDisk(0.01)
  await readInTicks(100)
  disk.msPerKey = 1
  assert.deepEqual(await readInTicks(4), [4, 4, 4])
})

test('a busy event loop is not mistaken for a slow disk', async () => {
  const time = new StillTime()
  const answered = Promise.withResolvers<void>()
  // As in Node.js, a late tick runs its timers first and then delivers the reads that finished long ago.
  const lateTick = (onTimer: () => void) => {
    onTimer()
    rounds.noteAnswer(round)
    time.atEndOfTick(answered.resolve)
  }
  const rounds = new ReadRounds({
    set: (callback, delayMs) => time.set(() => lateTick(callback), delayMs),
    clear: (timer) => time.clear(timer),
    atEndOfTick: (callback) => time.atEndOfTick(callback)
  })
  const round = rounds.join(false, () => {})
  await time.until(answered.promise)
  assert.equal(rounds.keysPerCall, keysPerCallMax)
})
