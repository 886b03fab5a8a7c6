import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { sliceRowsMax } from '../../../core/limits.ts'
import { makeObjectKey, type ObjectKey, partitionRange } from '../../../storage/rows/keys.ts'
import type { Store } from '../../../storage/rows/store.ts'
import { seededRandom } from '../../support/seeded-random.ts'
import { HeldDatabase } from '../held-database.ts'
import {
  keyOf,
  loadAndPut,
  loaded,
  loadValues,
  memoryDatabase,
  openStore,
  put,
  take,
  writeOf
} from '../open-store.ts'
import { temporaryStore } from '../temporary-level.ts'

const everything = partitionRange(0, 1)
const nameOf = ({ key }: ObjectKey) => Buffer.from(key).toString()
const numbered = (i: number) => keyOf(`k${String(i).padStart(4, '0')}`)
const keyAt = (first: number, rest: number) =>
  makeObjectKey(Buffer.alloc(8, rest).fill(first, 0, 1), Buffer.from('b'), Buffer.from('k'))
const remove = (store: Store, key: ObjectKey) =>
  store.mutate(key, () => ({ next: { versions: [], localActor: null }, result: null }))

/** Scans all rows in slices of `limit`, and calls `between` after each slice. */
async function scanAll(
  store: Store,
  limit: number,
  between: () => unknown = () => {}
): Promise<string[]> {
  const names: string[] = []
  let { from } = everything
  while (true) {
    const { rows, next } = await store.scan({ from, to: everything.to }, limit)
    assert.ok(rows.length <= limit)
    for (const { key, row } of rows) {
      assert.ok(row !== null)
      names.push(nameOf(key))
    }
    await between()
    if (next === null) return names
    from = next
  }
}

describe('a scan', () => {
  test('returns every row once and in order, with any slice size', async () => {
    const { store, settle } = await openStore(await memoryDatabase())
    for (let i = 0; i < 100; i++) put(store, numbered((i * 37) % 100), writeOf(`${i}`))
    await settle()
    const all = Array.from({ length: 100 }, (_, i) => nameOf(numbered(i)))
    for (const limit of [1, 7, 50, 100, 101]) assert.deepEqual(await scanAll(store, limit), all)
  })

  test('keeps to its partition', async () => {
    const { store, settle } = await openStore(await memoryDatabase())
    // The first and the last ring position of each of 256 ranges.
    const keys = Array.from({ length: 256 }, (_, i) =>
      [0, 255].map((rest) => keyAt(i, rest))
    ).flat()
    for (const key of keys) put(store, key, writeOf('one'))
    await settle()
    for (const partitions of [1, 2, 16, 256]) {
      for (let partition = 0; partition < partitions; partition += Math.ceil(partitions / 3)) {
        const { rows } = await store.scan(partitionRange(partition, partitions), 1000)
        const width = 512 / partitions
        assert.deepEqual(
          rows.map(({ key }) => key.id),
          keys.slice(partition * width, (partition + 1) * width).map(({ id }) => id)
        )
      }
    }
  })

  test('includes staged changes', async () => {
    const database = new HeldDatabase(await memoryDatabase())
    const { store, settle, endTick } = await openStore(database)
    for (let i = 0; i < 4; i++) put(store, numbered(i), writeOf('old'))
    await settle()
    database.holding = true
    await loadAndPut(store, numbered(1), writeOf('new'))
    await loaded(store, numbered(2), () => remove(store, numbered(2)))
    endTick()
    const { rows } = await store.scan(everything, 10)
    assert.deepEqual(
      rows.map(({ key, row }) => [nameOf(key), row?.versions.length]),
      [
        ['k0000', 1],
        ['k0001', 2],
        ['k0003', 1]
      ]
    )
  })

  test('includes staged new rows', async () => {
    const database = new HeldDatabase(await memoryDatabase())
    const { store, settle, endTick } = await openStore(database)
    for (const i of [1, 4, 7]) put(store, numbered(i), writeOf('old'))
    await settle()
    database.holding = true
    for (const i of [0, 2, 9]) put(store, numbered(i), writeOf('new'))
    endTick()
    for (const limit of [1, 2, 3, 10]) {
      assert.deepEqual(
        await scanAll(store, limit),
        [0, 1, 2, 4, 7, 9].map((i) => nameOf(numbered(i))),
        `slices of ${limit}`
      )
    }
  })
})

describe('a scan under concurrent writes', () => {
  async function scanWhileWriting(store: Store, settle: () => Promise<void>): Promise<void> {
    const random = seededRandom(11)
    const total = 600
    for (let i = 0; i < total; i += 2) put(store, numbered(i), writeOf('lasting'))
    await settle()
    for (let round = 0; round < 4; round++) {
      const names = await scanAll(store, 1 + random.below(40), async () => {
        for (let change = 0; change < 5; change++) {
          const i = random.below(total)
          // Even keys are overwritten, odd ones come and go.
          await loaded(store, numbered(i), () => {
            const row = store.read(numbered(i))
            if (i % 2 === 1 && row !== null) remove(store, numbered(i))
            else put(store, numbered(i), writeOf(`${round}`, { coversAllHeld: true }))
          })
        }
      })
      assert.deepEqual(names, [...new Set(names)].sort(), 'in order, each once')
      const lasting = names.filter((name) => Number(name.slice(1)) % 2 === 0)
      assert.equal(lasting.length, total / 2, 'all keys that existed throughout the scan')
    }
  }

  test('is complete and in order in memory', async () => {
    const { store, settle } = await openStore(await memoryDatabase(), {
      timers: { set: () => ({}), clear() {}, atEndOfTick: (callback) => setImmediate(callback) }
    })
    await scanWhileWriting(store, async () => {
      await store.drained()
      await settle()
    })
  })

  test('is complete and in order in LevelDB', async (t) => {
    const { store, settle } = await temporaryStore(t)
    await scanWhileWriting(store, settle)
  })
})

test('a scan continues after a slice that large rows cut short', async (t) => {
  const { store, settle } = await temporaryStore(t)
  const [first, ...others] = Array.from({ length: sliceRowsMax + 20 }, (_, i) => numbered(i))
  assert.ok(first !== undefined)
  for (let i = 0; i < 40; i++) put(store, first, writeOf(Buffer.alloc(4000, i)))
  const versions = store.read(first)?.versions ?? []
  for (const [i, key] of others.entries()) {
    take(store, key, versions)
    if (i % 20 === 0) await settle()
  }
  await settle()
  const names = await scanAll(store, sliceRowsMax)
  assert.equal(names.length, 1 + others.length)
})

test('a scan does not read large values', async () => {
  const database = await memoryDatabase()
  const { store, settle } = await openStore(database)
  put(store, numbered(1), writeOf('x'.repeat(9000)))
  await settle()
  const { rows } = await store.scan(everything, 10)
  assert.equal(rows.length, 1)
  assert.equal(rows[0]?.row?.versions[0]?.value, null)
  assert.deepEqual(await loadValues(store, numbered(1)), ['x'.repeat(9000)])
})

describe('withAbsentRows', () => {
  /** Returns the numbers of the keys that count as absent, and writes to them. */
  async function fillAbsent(store: Store, numbers: readonly number[]): Promise<number[]> {
    const used: number[] = []
    const items = numbers.map((number) => ({ number, key: numbered(number) }))
    await store.withAbsentRows(items, ({ number, key }) => {
      assert.equal(store.read(key), null)
      put(store, key, writeOf('filled'))
      used.push(number)
    })
    return used
  }

  test('skips the rows that are on the disk or staged, also during its scan', async () => {
    const { store, settle } = await openStore(await memoryDatabase())
    put(store, numbered(2), writeOf('stored'))
    await settle()
    put(store, numbered(3), writeOf('staged'))
    const filling = fillAbsent(store, [1, 2, 3, 4, 5])
    put(store, numbered(4), writeOf('meanwhile'))
    assert.deepEqual(await filling, [1, 5])
  })

  test('skips the keys beyond its one slice, and those that are out of order', async () => {
    const { store, settle } = await openStore(await memoryDatabase())
    for (let i = 10; i < 10 + sliceRowsMax + 5; i++) put(store, numbered(i), writeOf('stored'))
    for (const i of [1, 9000]) put(store, numbered(i), writeOf('stored'))
    await settle()
    assert.deepEqual(await fillAbsent(store, [5, 1, 9000, 12 + sliceRowsMax, 8000]), [5])
    assert.deepEqual(await fillAbsent(store, [9000, 1]), [])
  })
})
