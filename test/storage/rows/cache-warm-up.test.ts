import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DecodeError } from '../../../core/errors.ts'
import { keyOf } from '../../../server/replica/object-key.ts'
import { withRowCache } from '../../../storage/leveldb/database-stack.ts'
import {
  cachedKeysBytesMax,
  encodeCachedKeys,
  warmUpCache
} from '../../../storage/rows/cache-warm-up.ts'
import { metaRowKey, type ObjectKey } from '../../../storage/rows/keys.ts'
import { rowOnly } from '../../../storage/rows/row-loader.ts'
import type { Store } from '../../../storage/rows/store.ts'
import { memoryDatabase, openStore, put, valuesOf, writeOf } from '../open-store.ts'
import { onEventLoop } from '../temporary-level.ts'

const keyNumber = (number: number, length = 0) =>
  keyOf(Buffer.from('bucket'), Buffer.from(`${number}`.padEnd(length)))
const keys = Array.from({ length: 100 }, (_, i) => keyNumber(i))
const write = (store: Store, key: ObjectKey, value: string) =>
  store.withRows(key, rowOnly, () => put(store, key, writeOf(value)).durable)
const read = (store: Store, key: ObjectKey) =>
  store.withRows(key, rowOnly, () => valuesOf(store, key))

/** Runs a whole warm-up, and returns the number of its keys. */
async function warmUp(store: Store, list: Buffer): Promise<number> {
  let total = 0
  for await (const count of warmUpCache(store, list)) total += count
  return total
}

/** Writes the keys. `restart` opens another store with an empty cache on the same rows. */
async function storeWith(written: readonly ObjectKey[]) {
  const disk = { ...(await memoryDatabase()), getSync: () => undefined }
  const restart = async () =>
    (await openStore(withRowCache(disk, 2 * cachedKeysBytesMax), onEventLoop)).store
  const store = await restart()
  await Promise.all(written.map((key) => write(store, key, 'first')))
  return { store, restart }
}

test('a warm-up caches exactly the rows that were cached before the restart', async () => {
  const { restart } = await storeWith(keys)
  const used = keys.slice(0, 70)
  const before = await restart()
  await Promise.all(used.map((key) => read(before, key)))
  const after = await restart()
  assert.equal(await warmUp(after, encodeCachedKeys(before.cachedKeys())), 70)
  const cached = keys.filter((key) => after.isLoaded(key))
  assert.deepEqual(cached, used)
})

test('a warm-up never hides a write that happens meanwhile', async () => {
  const { store, restart } = await storeWith(keys)
  const after = await restart()
  const warming = warmUp(after, encodeCachedKeys(store.cachedKeys()))
  await Promise.all([warming, ...keys.map((key) => write(after, key, 'second'))])
  for (const key of keys) assert.deepEqual(await read(after, key), ['first', 'second'])
})

test('a full list prefers the keys that were hit', async () => {
  const long = Array.from({ length: 1200 }, (_, i) => keyNumber(i, 10_000))
  const { store, restart } = await storeWith(long)
  const hit = long.slice(-100)
  for (const key of hit) await read(store, key)
  const list = encodeCachedKeys(store.cachedKeys())
  assert.ok(list.length <= cachedKeysBytesMax)
  const after = await restart()
  assert.ok((await warmUp(after, list)) < long.length)
  assert.ok(hit.every((key) => after.isLoaded(key)))
})

test('a warm-up reads only as far as its caller asks', async () => {
  const { store, restart } = await storeWith(keys)
  const after = await restart()
  await warmUpCache(after, encodeCachedKeys(store.cachedKeys())).next()
  assert.equal([...after.cachedKeys()].length, 32)
})

test('a list that is cut short or names other rows is refused', async () => {
  const { store } = await storeWith(keys)
  const lists = [
    Buffer.alloc(0),
    encodeCachedKeys(store.cachedKeys()).subarray(0, -1),
    encodeCachedKeys([metaRowKey('identity')]),
    encodeCachedKeys([Buffer.from('o')])
  ]
  for (const list of lists) await assert.rejects(warmUp(store, list), DecodeError)
})
