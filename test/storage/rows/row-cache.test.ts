import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import * as fc from 'fast-check'
import type { Database } from '../../../storage/rows/database.ts'
import { makeObjectKey, parseObjectKey } from '../../../storage/rows/keys.ts'
import { RowCache } from '../../../storage/rows/row-cache.ts'
import { rowUncached } from '../../../storage/rows/row-loader.ts'
import { lawRuns } from '../../core/law-runs.ts'
import { counted } from '../counted-database.ts'
import {
  openStore,
  put,
  valuesOf,
  whenLoaded,
  whenSettled,
  withoutTrees,
  writeOf
} from '../open-store.ts'

/** Keys with colliding ring positions. */
function rowKey(number: number): Buffer {
  const ringPosition = Buffer.alloc(8)
  ringPosition.writeUInt32BE(number % 7, 4)
  return makeObjectKey(ringPosition, Buffer.from('b'), Buffer.from(`key-${number}`)).row
}

const step = fc.record({
  kind: fc.constantFrom('set', 'set', 'set', 'delete', 'get'),
  key: fc.nat(60),
  length: fc.oneof(fc.nat(60), fc.nat(700), fc.integer({ min: 16_000, max: 17_000 })),
  fill: fc.nat(255)
})

describe('a row cache', () => {
  test('returns the digest of the latest bytes or nothing', async () => {
    let hits = 0
    await fc.assert(
      fc.property(fc.array(fc.tuple(step, fc.boolean()), { minLength: 200 }), (steps) => {
        const cache = new RowCache(8000)
        const digests = new Map<number, Buffer | null>()
        for (const [{ kind, key, length, fill }, hasDigest] of steps) {
          const digest = hasDigest && kind === 'set' ? Buffer.alloc(16, fill) : null
          if (kind === 'set') cache.set(rowKey(key), Buffer.alloc(length, 255))
          if (kind === 'delete') cache.delete(rowKey(key))
          if (kind !== 'get') digests.set(key, digest)
          if (digest !== null) cache.setDigest(rowKey(key), digest)
          const isCached = cache.get(rowKey(key)) !== undefined
          assert.deepEqual(cache.digestOf(rowKey(key)), (isCached && digests.get(key)) || null)
          if (kind === 'get' && isCached && digests.get(key)) hits++
        }
      })
    )
    assert.ok(hits > 0)
  })

  test('returns the latest bytes or nothing', async () => {
    await fc.assert(
      fc.property(
        fc.integer({ min: 8, max: 40_000 }),
        fc.array(step, { maxLength: 400 }),
        (capacity, steps) => {
          const cache = new RowCache(capacity)
          const model = new Map<number, Buffer>()
          for (const { kind, key, length, fill } of steps) {
            if (kind === 'set') {
              model.set(key, Buffer.alloc(length, fill))
              cache.set(rowKey(key), Buffer.alloc(length, fill))
            } else if (kind === 'delete') {
              model.delete(key)
              cache.delete(rowKey(key))
            }
            const found = cache.get(rowKey(key))
            if (found !== undefined) assert.deepEqual(found, model.get(key))
          }
          for (let key = 0; key <= 60; key++) {
            const found = cache.get(rowKey(key))
            if (found !== undefined) assert.deepEqual(found, model.get(key))
          }
        }
      ),
      lawRuns(300)
    )
  })

  test('keeps recent rows and updates them in place', () => {
    const cache = new RowCache(64 * 1024)
    for (let key = 0; key < 1000; key++) cache.set(spreadKey(key), Buffer.alloc(400, key))
    const kept = [...Array(1000).keys()].filter((key) => cache.get(spreadKey(key)) !== undefined)
    assert.ok(kept.length > 122 && kept.length <= 130, `${kept.length} rows`)
    assert.equal(kept.at(-1), 999)
    for (const key of kept) cache.set(spreadKey(key), Buffer.alloc(400, 7))
    for (const key of kept) assert.deepEqual(cache.get(spreadKey(key)), Buffer.alloc(400, 7))
  })

  test('a row that grows by three writers evicts no other', () => {
    // The rows fill the cache.
    const cache = new RowCache(66 * 1024)
    const keys = Array.from({ length: 135 }, (_, i) => spreadKey(i))
    for (const key of keys) cache.set(key, Buffer.alloc(380))
    const localActorBytes = 14
    for (const writers of [1, 2, 3]) {
      for (const key of keys) cache.set(key, Buffer.alloc(380 + localActorBytes + 18 * writers))
    }
    assert.deepEqual(
      keys.filter((key) => cache.get(key) === undefined),
      []
    )
  })

  test('evicts unread rows first', () => {
    const cache = new RowCache(64 * 1024)
    const used = Array.from({ length: 30 }, (_, i) => spreadKey(i))
    for (const key of used) cache.set(key, Buffer.alloc(400))
    for (let round = 0; round < 5; round++) {
      assert.deepEqual(
        used.filter((key) => cache.get(key) === undefined),
        []
      )
      for (let i = 0; i < 60; i++) cache.set(spreadKey(1000 + round * 60 + i), Buffer.alloc(400))
    }
  })

  test('returns copies', () => {
    const cache = new RowCache(1024)
    cache.set(rowKey(1), Buffer.from('one'))
    const given = cache.get(rowKey(1))
    cache.set(rowKey(1), Buffer.from('two'))
    assert.equal(String(given), 'one')
  })
})

function spreadKey(number: number): Buffer {
  const ringPosition = Buffer.alloc(8)
  ringPosition.writeUInt32BE(Math.imul(number + 1, 0x9e3779b1) >>> 0, 4)
  return makeObjectKey(ringPosition, Buffer.from('b'), Buffer.from(`key-${number}`)).row
}

const change = fc.record({ key: fc.nat(12), length: fc.option(fc.nat(300)) })

describe('a store with a row cache', () => {
  test('reads the latest row, whatever the size of the cache', async () => {
    await fc.assert(
      fc.property(
        fc.integer({ min: 8, max: 4000 }),
        fc.array(fc.array(change, { minLength: 1, maxLength: 5 }), { maxLength: 30 }),
        async (rowCacheBytes, batches) => {
          const node = await openCached(rowCacheBytes)
          const expected = new Map<number, string[]>()
          for (const batch of batches) {
            for (const { key, length } of batch) {
              const value = length === null ? null : 'v'.repeat(length)
              await node.write(key, value)
              expected.set(key, value === null ? [] : [value])
            }
            for (let key = 0; key <= 12; key++)
              assert.deepEqual(await node.read(key), expected.get(key) ?? [])
          }
        }
      ),
      lawRuns(20)
    )
  })

  test('fetches a row once, and follows its changes', async () => {
    const { database, asked } = await counted()
    await (await openCached(0, { database, asked })).write(1, 'one')
    const node = await openCached(1024, { database, asked })
    const before = asked.rows
    for (let i = 0; i < 3; i++) assert.deepEqual(await node.read(1), ['one'])
    await node.write(1, 'two')
    assert.deepEqual(await node.read(1), ['two'])
    assert.equal(asked.rows, before + 1)
  })

  test('caches written rows while there is room', async () => {
    const node = await openCached(64 * 1024)
    const value = (i: number) => `row ${i}`.padEnd(300)
    for (let i = 0; i < 100; i++) await node.write(i, value(i))
    const before = node.asked.rows
    for (let i = 0; i < 100; i++) assert.deepEqual(await node.read(i), [value(i)])
    assert.equal(node.asked.rows, before)
  })

  test('evicts no row in use for one that was only written', async () => {
    const node = await openCached(4096)
    await node.write(100, 'one')
    for (let i = 0; i < 50; i++) await node.write(i, 'x'.repeat(400))
    const before = node.asked.rows
    assert.deepEqual(await node.read(100), ['one'])
    assert.equal(node.asked.rows, before)
    for (let i = 0; i < 2; i++) assert.deepEqual(await node.read(49), ['x'.repeat(400)])
    assert.equal(node.asked.rows, before + 1)
  })

  test('shows no row of a failed batch', async () => {
    const { database, asked } = await counted()
    let isFull = false
    const batch: Database['batch'] = async (operations) => {
      if (isFull) throw new Error('no space left on device')
      await database.batch(operations)
    }
    const node = await openCached(1024, { database: { ...database, batch }, asked })
    await node.write(1, 'one')
    isFull = true
    await assert.rejects(node.write(1, 'two'), /no space left/)
    await assert.rejects(node.read(1), /no space left/)
  })

  test('drops its cache when it suspects the disk', async () => {
    const node = await openCached(64 * 1024)
    await node.write(1, 'value')
    const before = node.asked.rows
    assert.deepEqual(await node.read(1), ['value'])
    assert.equal(node.asked.rows, before)
    node.store.renewIncarnation('a row is damaged')
    assert.deepEqual(await node.read(1), ['value'])
    assert.equal(node.asked.rows, before + 1)
  })
})

/** Opens a store whose keys are numbers. A write of null removes the row. */
async function openCached(rowCacheBytes: number, disk?: Awaited<ReturnType<typeof counted>>) {
  const { database, asked } = disk ?? (await counted())
  const opened = await openStore(database, { rowCacheBytes, ...withoutTrees })
  const { store } = opened
  const removal = { next: { versions: [], localActor: null }, result: null }
  return {
    store,
    asked,
    async write(number: number, value: string | null): Promise<void> {
      const key = parseObjectKey(spreadKey(number))
      const replace = () =>
        value === null
          ? store.mutate(key, () => removal)
          : put(store, key, writeOf(value, { coversAllHeld: true }))
      // Like repair, the write does not put the row that it replaces into the cache.
      const written = store.withRows(key, rowUncached, () => replace().durable)
      await whenSettled(opened, Promise.resolve(written))
    },
    read(number: number): Promise<(string | null)[]> {
      const key = parseObjectKey(spreadKey(number))
      return whenLoaded(opened, key, () => valuesOf(store, key))
    }
  }
}
