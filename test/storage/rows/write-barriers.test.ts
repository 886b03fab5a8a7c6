import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { metaRowKey, tableRowKey, valuesOfKey } from '../../../storage/rows/keys.ts'
import { WatermarkStore } from '../../../storage/rows/watermark-store.ts'
import {
  JournaledDatabase,
  keyAtPosition,
  leavesOfRows,
  leavesOfTrees,
  openWorld,
  type TreeWorld,
  untilIdle
} from '../merkle/tree-world.ts'
import { put, rowsUnder, valuesOf, writeOf } from '../open-store.ts'

const [a, b] = [keyAtPosition(1, 'a'), keyAtPosition(2, 'b')]

/** Runs `write`, then `check` on every state that a power cut at any moment could have left. */
async function afterEveryPowerCut(
  write: (world: TreeWorld, disk: JournaledDatabase) => Promise<void>,
  check: (world: TreeWorld, disk: JournaledDatabase) => Promise<void> | void
): Promise<void> {
  const disk = await JournaledDatabase.open()
  const world = await openWorld(disk, { partitions: 1 })
  await untilIdle(world)
  await write(world, disk)
  for (const journal of disk.powerCuts()) {
    const left = await JournaledDatabase.open(journal)
    const restarted = await openWorld(left, { partitions: 1 })
    await untilIdle(restarted)
    await check(restarted, left)
  }
}

async function assertTreesMatchRows({ store, trees }: TreeWorld): Promise<void> {
  assert.deepEqual(leavesOfTrees(trees), await leavesOfRows(store, trees))
}

describe('with durability os, after a power cut', () => {
  test("no row survives without the bucket's properties that it was written under", () =>
    afterEveryPowerCut(
      async ({ store }) => {
        // The first write is a barrier, because it records the incarnation.
        await put(store, b, writeOf('earlier')).durable
        const content = Buffer.from('siblings')
        await store.changeSystemRows([{ type: 'put', key: tableRowKey('b'), content }])
        await put(store, a, writeOf('first')).durable
      },
      ({ store }) => {
        assert.ok(store.read(a) === null || store.readSystemRow(tableRowKey('b')) !== null)
      }
    ))

  test('a checkpoint counts no row that was lost', () =>
    afterEveryPowerCut(async ({ store, keeper }) => {
      await put(store, a, writeOf('first')).durable
      await put(store, b, writeOf('second')).durable
      await keeper.checkpoints.writeAll()
    }, assertTreesMatchRows))

  test('the journal reveals a lost batch', () =>
    afterEveryPowerCut(async ({ store, keeper }) => {
      await put(store, a, writeOf('first')).durable
      await keeper.checkpoints.writeAll()
      await put(store, a, writeOf('may be lost')).durable
      await put(store, b, writeOf('may be kept')).durable
    }, assertTreesMatchRows))

  test('no row lacks the large value of an older sibling', () =>
    afterEveryPowerCut(
      async ({ store }) => {
        await put(store, b, writeOf('first')).durable
        await put(store, a, writeOf(Buffer.alloc(10_000))).durable
        await put(store, a, writeOf('sibling')).durable
      },
      ({ store }) => assert.doesNotThrow(() => valuesOf(store, a))
    ))

  test('no old row lacks a large value that was deleted as stray', () =>
    afterEveryPowerCut(
      async ({ store }, disk) => {
        await put(store, a, writeOf(Buffer.alloc(10_000))).durable
        // Like the replacement of a damaged row, this leaves the value behind.
        await disk.batch([{ type: 'del', key: a.row }], { sync: false })
        store.deleteStrayValues(valuesOfKey(a))
        while ((await rowsUnder(disk, 'v')).length > 0) await setImmediate()
      },
      ({ store }) => assert.doesNotThrow(() => valuesOf(store, a))
    ))

  const content = Buffer.from('content')
  const records = {
    'a proof': [
      'kl',
      ({ store }) =>
        new WatermarkStore(store, 1).saveLists([{ list: 'proof', partition: 0, content }])
    ],
    'the ledger': [
      'mledger',
      ({ store }) =>
        void store.changeSystemRows([{ type: 'put', key: metaRowKey('ledger'), content }])
    ],
    'a quarantine entry': [
      'q',
      ({ store }) => void store.changeSystemRows([{ type: 'put', key: Buffer.from('q1'), content }])
    ]
  } satisfies Record<string, [string, (world: TreeWorld) => void]>

  for (const [name, [prefix, record]] of Object.entries(records)) {
    test(`${name} is ordered after earlier rows and before later ones`, () =>
      afterEveryPowerCut(
        async (world) => {
          await put(world.store, keyAtPosition(3, 'c'), writeOf('first')).durable
          await put(world.store, a, writeOf('earlier')).durable
          record(world)
          await world.store.written()
          await put(world.store, b, writeOf('later')).durable
        },
        async ({ store }, disk) => {
          if ((await rowsUnder(disk, prefix)).length > 0) assert.notEqual(store.read(a), null)
          else assert.equal(store.read(b), null)
        }
      ))
  }
})

test('with durability os, ordinary puts and deletes are not synced', async () => {
  const disk = await JournaledDatabase.open()
  const world = await openWorld(disk)
  await put(world.store, a, writeOf('first')).durable
  await untilIdle(world)
  await world.keeper.checkpoints.writeAll()
  const { synced } = disk.durability
  for (const value of ['small', Buffer.alloc(10_000), Buffer.alloc(20_000), null]) {
    await put(world.store, a, writeOf(value, { coversAllHeld: true })).durable
  }
  assert.equal(disk.durability.synced, synced)
})
