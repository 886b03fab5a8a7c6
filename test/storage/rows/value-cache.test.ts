import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DamagedRowError } from '../../../storage/rows/damage.ts'
import { valueRowKey } from '../../../storage/rows/keys.ts'
import {
  type Needs,
  rowOnly,
  wholeRow,
  wholeRowUncached
} from '../../../storage/rows/row-loader.ts'
import { sealedPut } from '../../../storage/rows/row-operations.ts'
import { counted } from '../counted-database.ts'
import {
  keyOf,
  openStore,
  put,
  valuesOf,
  whenSettled,
  withoutTrees,
  writeOf
} from '../open-store.ts'

const large = (letter: string) => letter.repeat(5000)

/** Opens a store with room for three large values. */
async function open(adapt = (database) => database) {
  const { database, asked } = await counted()
  const opened = await openStore(adapt(database), { valueCacheBytes: 20_000, ...withoutTrees })
  const { store } = opened
  const run = async <T>(name: string, needs: Needs, use: () => T) =>
    whenSettled(opened, Promise.resolve(store.withRows(keyOf(name), needs, use)))
  return {
    store,
    database,
    /** Resolves with the key of the value's row. */
    async write(name: string, value: string, coversAllHeld = true) {
      const change = () => put(store, keyOf(name), writeOf(value, { coversAllHeld }))
      const { result, durable } = await run(name, rowOnly, change)
      await whenSettled(opened, durable)
      return valueRowKey(keyOf(name), result.version.dot)
    },
    /** Resolves with the first letter of each value, and the number of values that were read from the disk. */
    async read(name: string, needs = wholeRow) {
      const before = asked.others
      const values = await run(name, needs, () => valuesOf(store, keyOf(name)))
      return `${values.map((value) => value?.charAt(0)).join('')} ${asked.others - before}`
    }
  }
}

test('a large value is read from the disk once, until it is replaced or evicted', async () => {
  const { write, read } = await open()
  await write('k', large('a'))
  assert.deepEqual([await read('k'), await read('k')], ['a 1', 'a 0'])
  await write('k', large('b'))
  await write('k', large('c'), false)
  assert.deepEqual([await read('k'), await read('k')], ['bc 2', 'bc 0'])
  for (const name of ['x', 'y', 'z']) await write(name, large(name)).then(() => read(name))
  assert.equal(await read('k'), 'bc 0', 'one read evicts nothing')
  for (const name of ['x', 'y', 'z']) await read(name)
  assert.equal(await read('k'), 'bc 2')
})

test('with value files, the successor of a cached value is cached too, and no other new value', async () => {
  const place = { file: 1, offset: 0, length: 0 }
  const { write, read } = await open((database) => ({
    ...database,
    values: { put: (key, value) => ({ type: 'put', key, value, place }), isLost: () => false },
    batch: (all) =>
      database.batch(all.map((one) => (one.place ? sealedPut(one.key, one.value) : one)))
  }))
  await write('k', large('a'))
  await write('k', large('b'))
  assert.equal(await read('k'), 'b 1')
  await write('k', large('c'))
  assert.deepEqual([await read('k'), await read('k', wholeRowUncached)], ['c 0', 'c 1'])
})

test('exports that exceed the cache evict no value', async () => {
  const { write, read } = await open()
  const names = Array.from({ length: 10 }, (_, i) => `exported ${i}`)
  for (const name of ['hot', ...names]) await write(name, large('a'))
  for (const name of ['hot', ...names, ...names]) await read(name)
  assert.equal(await read('hot'), 'a 0')
})

test('a replaced value gives its room back', async () => {
  const { write, read } = await open()
  for (const name of ['x', 'y', 'z']) await write(name, large(name)).then(() => read(name))
  await write('z', large('a')).then(() => read('z'))
  assert.equal(await read('x'), 'x 0')
})

test('background work reads the disk, and the damage that it finds empties the cache', async () => {
  const { write, read, database } = await open()
  const row = await write('k', large('a'))
  await write('other', large('b'))
  assert.deepEqual([await read('other', wholeRowUncached), await read('other')], ['b 1', 'b 1'])
  await read('k')
  await database.batch([{ type: 'put', key: row, value: Buffer.from(large('?')) }])
  assert.equal(await read('k'), 'a 0')
  await assert.rejects(read('k', wholeRowUncached), DamagedRowError)
  await assert.rejects(read('k'), DamagedRowError)
  assert.equal(await read('other'), 'b 1')
})
