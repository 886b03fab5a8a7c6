import assert from 'node:assert/strict'
import { readdir, rm } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { describe, type TestContext, test } from 'node:test'
import { dataFiles, openLevel } from '../../../../storage/leveldb/level.ts'
import {
  type CopyRequest,
  copyReadableRows
} from '../../../../storage/leveldb/salvage/copy-readable-rows.ts'
import type { Database } from '../../../../storage/rows/database.ts'
import { checkpointRowKey, dirtyRowKey } from '../../../../storage/rows/keys.ts'
import { WatermarkStore } from '../../../../storage/rows/watermark-store.ts'
import { damagedLevel, keys, levelOptions } from '../../damaged-level.ts'
import { leavesOfRows, leavesOfTrees, openWorld } from '../../merkle/tree-world.ts'
import { rowsUnder } from '../../open-store.ts'
import { temporaryStore } from '../../temporary-level.ts'

const objects = [Buffer.from('o'), Buffer.from('p')] as const

async function readableRows(directory: string): Promise<string[]> {
  const database = await openLevel(directory, levelOptions)
  const rows = await database.sliceReadable(...objects, keys.length)
  await database.close()
  assert.ok(rows !== undefined)
  // No bytes: only an older copy can be read.
  return idsOf(rows.filter(([, bytes]) => bytes.length > 0))
}

async function salvaged(
  t: TestContext,
  directory: string,
  method: CopyRequest['method'] = 'manifest'
): Promise<Database> {
  const into = `${directory}.salvaged`
  t.after(() => rm(into, { recursive: true, force: true }))
  const { rows: copied } = await copyReadableRows({
    directory,
    into,
    options: levelOptions,
    method,
    leftOut: []
  })
  const database = await openLevel(into, levelOptions)
  t.after(() => database.close())
  assert.equal((await database.slice(Buffer.of(0), Buffer.of(255), 100_000)).length, copied)
  return database
}

function idsOf(rows: readonly (readonly [Buffer, Buffer])[]): string[] {
  return rows.map(([key]) => key.toString('latin1'))
}

describe('a salvage', () => {
  for (const method of ['manifest', 'repair'] as const) {
    test(`keeps every row that can be read, and leaves nothing that cannot (${method})`, async (t) => {
      const { directory } = await damagedLevel(t)
      const readable = await readableRows(directory)
      assert.ok(readable.length < keys.length && readable.length > keys.length / 2)
      const database = await salvaged(t, directory, method)
      assert.deepEqual(idsOf(await database.slice(...objects, keys.length)), readable)
      const world = await openWorld(database)
      for (let partition = 0; partition < world.trees.partitions; partition++) {
        assert.deepEqual(await world.keeper.verify(partition), [])
      }
      assert.deepEqual(leavesOfTrees(world.trees), await leavesOfRows(world.store, world.trees))
      assert.deepEqual(world.told.damage, [])
    })
  }

  for (const list of ['CURRENT', 'MANIFEST']) {
    test(`keeps as much where the list of the tables is gone (${list})`, async (t) => {
      const { directory } = await damagedLevel(t)
      const readable = await readableRows(directory)
      for (const name of await readdir(directory)) {
        if (name.startsWith(list)) await rm(join(directory, name))
      }
      const before = await readdir(directory)
      await assert.rejects(openLevel(directory, levelOptions))
      const database = await salvaged(t, directory, 'repair')
      assert.deepEqual(idsOf(await database.slice(...objects, keys.length)), readable)
      for (const name of before) assert.ok((await readdir(directory)).includes(name), name)
      const beside = await readdir(dirname(directory))
      assert.deepEqual(
        beside.filter((name) => name.startsWith(basename(directory))),
        [basename(directory), `${basename(directory)}.salvaged`]
      )
    })
  }

  test('needs a table or a log', async (t) => {
    const { directory } = await damagedLevel(t)
    assert.equal((await dataFiles(directory)).length > 0, true)
    for (const name of await readdir(directory)) {
      if (/\.(ldb|log)$/.test(name)) await rm(join(directory, name))
    }
    assert.equal((await dataFiles(directory)).length > 0, false)
    assert.equal((await dataFiles(join(directory, 'nowhere'))).length > 0, false)
  })

  test('drops derived rows and keeps all others', async (t) => {
    const { directory, database, store, settle } = await temporaryStore(t)
    const watermarks = new WatermarkStore(store, 600)
    watermarks.saveTable(Buffer.from('table'))
    watermarks.saveLists(
      Array.from({ length: 600 }, (_, partition) => ({
        list: 'proof a b',
        partition,
        content: Buffer.from(`content ${partition}`)
      }))
    )
    const known = [checkpointRowKey(3), dirtyRowKey(3, 4)]
    void store.changeSystemRows(
      known.map((key) => ({ type: 'put', key, content: Buffer.from('known') }) as const)
    )
    void store.writeMeta('name', Buffer.from('kept'))
    await settle()
    assert.ok((await rowsUnder(database, 'k')).length > 600)
    const metas = await rowsUnder(database, 'm')
    assert.ok(metas.length > 0)
    await store.close()
    const copy = await salvaged(t, directory)
    for (const kind of 'kcd') assert.deepEqual(await rowsUnder(copy, kind), [], kind)
    assert.deepEqual(idsOf(await rowsUnder(copy, 'm')), idsOf(metas))
  })
})
