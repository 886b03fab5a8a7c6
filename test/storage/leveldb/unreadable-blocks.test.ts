import assert from 'node:assert/strict'
import { describe, type TestContext, test } from 'node:test'
import { AbstractIterator } from 'abstract-level'
import { sliceRowsMax } from '../../../core/limits.ts'
import { openLevel } from '../../../storage/leveldb/level.ts'
import { DamagedRowError } from '../../../storage/rows/damage.ts'
import { partitionRange } from '../../../storage/rows/keys.ts'
import { rowOnly } from '../../../storage/rows/row-loader.ts'
import type { Store } from '../../../storage/rows/store.ts'
import { damagedLevel, keys, levelOptions } from '../damaged-level.ts'
import { keyAtPosition, leavesOfRows, openWorld } from '../merkle/tree-world.ts'
import { put, writeOf } from '../open-store.ts'

/** A database with corrupt blocks in one table. */
async function openDamaged(t: TestContext) {
  const { directory, objects } = await damagedLevel(t)
  const database = await openLevel(directory, levelOptions)
  t.after(() => database.close())
  return { database, objects }
}

async function isReadable(store: Store, key: (typeof keys)[number]): Promise<boolean> {
  try {
    return await store.withRows(key, rowOnly, () => store.read(key) !== null)
  } catch (thrown) {
    assert.ok(thrown instanceof DamagedRowError)
    return false
  }
}

describe('blocks of a table that cannot be read', () => {
  test('do not prevent scans and recounts of the other rows', async (t) => {
    const { database, objects } = await openDamaged(t)
    const { store, trees, keeper, mismatches, told } = await openWorld(database)
    const first = keyAtPosition(0, 'key 0')
    await store.withRows(first, rowOnly, () => put(store, first, writeOf('generated')))
    // Readable and unreadable rows share calls to the database.
    const readable = await Promise.all(keys.map((key) => isReadable(store, key)))
    const lost = keys.filter((_, i) => !readable[i])
    assert.ok(lost.length > 5 && lost.length < keys.length / 2, `${lost.length} rows are lost`)
    await assert.rejects(
      database.slice(partitionRange(0, 1).from, partitionRange(0, 1).to, 100_000),
      'the database itself says so'
    )

    for (let partition = 0; partition < trees.partitions; partition++) {
      await keeper.verify(partition)
      await keeper.ready(partition)
    }
    assert.ok(mismatches.length + told.damage.length > 0, 'the damage was reported')
    assert.ok(told.incarnations > 0, 'the lost rows may hold dots of this node')
    const held = Array.from({ length: trees.partitions }, (_, p) => trees.keysIn(p))
    assert.equal(
      held.reduce((sum, count) => sum + count, 0),
      keys.length - lost.length
    )

    // Repairs the rows as anti-entropy would.
    for (const key of lost) {
      const versions = objects.get(key.id) ?? []
      const change = { next: { versions, localActor: null }, result: null }
      await store.withRows(key, rowOnly, () => store.mutate(key, () => change))
    }
    await store.drained()
    for (const key of keys) assert.ok(await isReadable(store, key))
    for (let partition = 0; partition < trees.partitions; partition++) {
      await keeper.ready(partition)
      assert.deepEqual(await keeper.verify(partition), [])
    }
    const leaves = await leavesOfRows(store, trees)
    for (const [place, sums] of leaves) {
      const [partition, leaf] = place.split('/').map(Number)
      const bytes = trees.of(partition ?? 0).leaves.toBytes(leaf ?? 0, (leaf ?? 0) + 1)
      assert.equal([0, 4, 8, 12, 16].map((at) => bytes.readUInt32BE(at)).join(' '), sums)
    }
  })

  test('fail a full slice that skips them, without a seek on the event loop', async (t) => {
    const { database } = await openDamaged(t)
    const seek = t.mock.method(AbstractIterator.prototype, 'seek')
    const { from, to } = partitionRange(0, 1)
    assert.equal((await database.slice(from, to, 100)).length, 100)
    await assert.rejects(database.slice(from, to, (keys.length * 2) / 3), /Corruption/)
    assert.equal(seek.mock.callCount(), 0)
  })

  test('do not let an older copy of a row show through', async (t) => {
    const { database } = await openDamaged(t)
    const { store } = await openWorld(database)
    const scanned: { readonly id: string; readonly isWhole: boolean }[] = []
    let { from } = partitionRange(0, 1)
    for (;;) {
      const { rows, next } = await store.scan({ ...partitionRange(0, 1), from }, sliceRowsMax)
      for (const { key, row } of rows) scanned.push({ id: key.id, isWhole: row !== null })
      if (next === null) break
      from = next
    }
    const whole = new Set(scanned.filter(({ isWhole }) => isWhole).map(({ id }) => id))
    for (const key of keys) assert.equal(whole.has(key.id), await isReadable(store, key))
  })
})
