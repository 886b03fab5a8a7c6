import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { setImmediate as nextTick } from 'node:timers/promises'
import { DamagedRowError } from '../../../storage/rows/damage.ts'
import type { Database } from '../../../storage/rows/database.ts'
import { readsInFlightMaxOf } from '../../../storage/rows/disk-reads.ts'
import { type ObjectKey, objectsRange } from '../../../storage/rows/keys.ts'
import { rowOnly, wholeRow } from '../../../storage/rows/row-loader.ts'
import type { StoreOptions } from '../../../storage/rows/store-options.ts'
import {
  keyOf,
  memoryDatabase,
  openStore,
  put,
  valuesOf,
  withoutTrees,
  writeOf
} from '../open-store.ts'
import { onEventLoop } from '../temporary-level.ts'

const [a, b] = [keyOf('a'), keyOf('b')]
const large = (fill: string) => fill.repeat(600_000)

/** Opens a store with an empty cache on these rows. Its point reads wait until the test answers them. */
async function openCold(rows: Record<string, string[]>, options: Partial<StoreOptions> = {}) {
  const memory = await memoryDatabase()
  const first = await openStore(memory, options)
  for (const [name, values] of Object.entries(rows)) {
    for (const value of values) put(first.store, keyOf(name), writeOf(value))
  }
  await first.settle()
  const calls: { readonly keys: Buffer[]; readonly answer: () => void }[] = []
  const faults = { unreadable: new Set<string>(), failsBatches: false }
  const disk: Database = {
    ...memory,
    async getMany(keys) {
      const found = await memory.getMany(keys)
      await new Promise<void>((answer) => calls.push({ keys, answer }))
      const isUnreadable = keys.some((key) => faults.unreadable.has(key.toString('latin1')))
      if (isUnreadable) throw new Error('Corruption: bad block')
      return found
    },
    async batch(operations) {
      if (faults.failsBatches) throw new Error('input/output error')
      return memory.batch(operations)
    }
  }
  const { store, told } = await openStore(disk, {
    rowCacheBytes: 65_536,
    ...onEventLoop,
    ...withoutTrees,
    ...options
  })
  const idle = async () => {
    for (let i = 0; i < 3; i++) await nextTick()
  }
  /** Answers reads until none is left, and returns the number of keys in each call. */
  const answerAll = async () => {
    const sizes: number[] = []
    for (await idle(); calls.length > 0; await idle()) {
      for (const { keys, answer } of calls.splice(0)) {
        sizes.push(keys.length)
        answer()
      }
    }
    return sizes
  }
  const read = (key: ObjectKey) => store.withRows(key, wholeRow, () => valuesOf(store, key))
  const write = (key: ObjectKey, value: string) =>
    store.withRows(key, rowOnly, () => void put(store, key, writeOf(value)))
  return { store, told, calls, faults, idle, answerAll, read, write }
}

describe('an operation that waits for the disk', () => {
  test('does not hold up a cached key, which needs no promise', async () => {
    const { read, answerAll, idle } = await openCold({ a: ['1'], b: ['2'] })
    void read(a)
    await answerAll()
    const cold = read(b)
    await idle()
    assert.deepEqual(read(a), ['1'])
    await answerAll()
    assert.deepEqual(await cold, ['2'])
  })

  test('keeps its place among the operations on its key, even if later ones could run', async () => {
    const { store, read, write, answerAll } = await openCold({ a: ['1'] })
    void read(a)
    await answerAll()
    const systemRows = () => [{ key: Buffer.from('h a hint'), bytes: 0 }]
    void store.withRows(a, { row: true, systemRows }, () => put(store, a, writeOf('2')))
    const [between, , last] = [read(a), write(a, '3'), read(a)]
    await answerAll()
    assert.deepEqual(await between, ['1', '2'])
    assert.deepEqual(await last, ['1', '2', '3'])
  })

  test('sees a write that was committed after its row was fetched', async () => {
    const { store, read, write, calls, idle, answerAll } = await openCold({ a: [large('x')] })
    void write(a, 'later')
    const reading = read(a)
    await idle()
    calls.shift()?.answer()
    await idle()
    // The read now waits for the large value, while the write leaves the staged rows.
    await store.drained()
    await answerAll()
    assert.deepEqual(await reading, ['later', large('x')])
  })

  test('neither uses nor caches a row that was deleted while it was being read', async () => {
    const { store, read, idle, answerAll } = await openCold({ a: ['old'] })
    const reading = read(a)
    await idle()
    await store.changeSystemRows([{ type: 'del', key: a.row }])
    await answerAll()
    assert.deepEqual(await reading, [])
    assert.equal(store.isLoaded(a), false)
  })

  test('fetches a row again that left the cache while it waited for a value', async () => {
    const { store, read, idle, answerAll } = await openCold({ a: [large('x')] })
    void store.withRows(a, rowOnly, () => {})
    await answerAll()
    const reading = read(a)
    await idle()
    store.noteLoss('clears the cache')
    await answerAll()
    assert.deepEqual(await reading, [large('x')])
  })

  test('gets its row without waiting for the large value of another key', async () => {
    const value = 'x'.repeat(20_000)
    const { store, read, calls, idle, answerAll } = await openCold({ a: [value], b: ['2'] })
    void store.withRows(a, rowOnly, () => {})
    await answerAll()
    const [slow, fast] = [read(a), read(b)]
    await idle()
    const [call] = calls.splice(
      calls.findIndex(({ keys }) => keys.some((key) => key.equals(b.row))),
      1
    )
    assert.deepEqual(call?.keys, [b.row])
    call?.answer()
    assert.deepEqual(await fast, ['2'])
    await answerAll()
    assert.deepEqual(await slow, [value])
  })

  test('shares its fetch and its buffers with concurrent reads', async () => {
    const { store, answerAll } = await openCold({ a: [large('x')] })
    const valueOfA = () => store.withValues(a, store.read(a)?.versions ?? [])[0]?.value
    const reads = Array.from({ length: 100 }, () => store.withRows(a, wholeRow, valueOfA))
    assert.deepEqual(await answerAll(), [1, 1])
    assert.equal(new Set(await Promise.all(reads)).size, 1)
  })

  test('fails with a commit that failed meanwhile', async () => {
    const { store, read, faults, idle, answerAll } = await openCold({ a: ['1'] })
    const refused = assert.rejects(async () => read(a), /a write to the database failed/)
    await idle()
    faults.failsBatches = true
    await assert.rejects(store.writeMeta('name', Buffer.of(1)))
    await answerAll()
    await refused
  })

  test('is refused if the store closes meanwhile, and reports no damage', async () => {
    const { store, told, write, answerAll } = await openCold({ a: ['1'] })
    const refused = assert.rejects(async () => write(a, '2'), { code: 'not_ready' })
    await store.close()
    await answerAll()
    await refused
    assert.deepEqual(told.damage, [])
  })

  test('is refused if too many bytes wait already', async () => {
    const { store, read, answerAll } = await openCold({ a: ['1'] }, { pendingBytesMax: 10_000 })
    void store.withRows(b, { row: true, heldBytes: 10_000 }, () => {})
    await assert.rejects(async () => read(a), { code: 'overloaded' })
    await answerAll()
    const reading = read(a)
    await answerAll()
    assert.deepEqual(await reading, ['1'])
  })
})

describe('the reads of one tick', () => {
  test('share calls, and never occupy more threads than they may', async () => {
    const { store, read, calls, idle, answerAll } = await openCold({}, { readsInFlightMax: 2 })
    for (let i = 0; i < 100; i++) void read(keyOf(`${i}`))
    await idle()
    let isScanned = false
    const scanning = store.scan(objectsRange, 1).then(() => {
      isScanned = true
    })
    await idle()
    assert.deepEqual(
      calls.map(({ keys }) => keys.length),
      [32, 32]
    )
    assert.equal(isScanned, false)
    calls.shift()?.answer()
    await scanning
    await answerAll()
  })

  test('fetch few large rows at a time', async () => {
    const { store, calls, idle } = await openCold({}, { readsInFlightMax: 1 })
    const systemRows = () => [1, 2, 3, 4].map((i) => ({ key: Buffer.of(0x68, i), bytes: 600_000 }))
    void store.withRows(a, { row: false, systemRows }, () => {})
    await idle()
    assert.deepEqual(
      calls.map(({ keys }) => keys.length),
      [2]
    )
  })

  test('do not fail with an unreadable row among them', async () => {
    const { told, read, faults, answerAll } = await openCold({ a: ['1'], b: ['2'] })
    faults.unreadable.add(a.id)
    const [damaged, intact] = [assert.rejects(async () => read(a), DamagedRowError), read(b)]
    await answerAll()
    await damaged
    assert.deepEqual(await intact, ['2'])
    assert.deepEqual(
      told.damage.map(({ key }) => key.id),
      [a.id]
    )
  })
})

test('reads leave a quarter of the thread pool to commits', () => {
  const sizes = [undefined, '16', '2', '1', 'many', '0', '99999']
  assert.deepEqual(sizes.map(readsInFlightMaxOf), [3, 12, 1, 1, 1, 1, 768])
})

test('a row that background work fetches does not enter the cache', async () => {
  const { store, answerAll } = await openCold({ a: ['one'], b: ['two'] })
  const reads = [
    store.withRows(a, { row: true, skipsCache: true }, () => valuesOf(store, a)),
    store.withRows(b, rowOnly, () => valuesOf(store, b))
  ]
  await answerAll()
  assert.deepEqual(await Promise.all(reads), [['one'], ['two']])
  assert.deepEqual([store.isLoaded(a), store.isLoaded(b)], [false, true])
})
