import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { valueFilesLevel } from '../../../core/feature-level.ts'
import { DatabaseDirectory } from '../../../storage/leveldb/database-directory.ts'
import { valueFileNumbers } from '../../../storage/leveldb/files/disk-files.ts'
import { salvageDatabase } from '../../../storage/leveldb/salvage/salvage-database.ts'
import { decodeSealed } from '../../../storage/rows/row-codec.ts'
import { mayCompress } from '../../../storage/values/compression.ts'
import { silentLog } from '../../support/silent-log.ts'

const options = { cacheBytes: 0, writeBufferBytes: 2 ** 16, tableBytes: 2 ** 20, maxOpenTables: 99 }
const keyOf = (i: number) => Buffer.from(`v${i}`)

async function setUp(t: TestContext) {
  const data = await mkdtemp(join(tmpdir(), 'anneal-values-'))
  const directory = new DatabaseDirectory(data, options, silentLog)
  let opened = await directory.open()
  t.after(() => opened.database.close().finally(() => rm(data, { recursive: true })))
  return {
    data,
    directory: directory.directory,
    opened: () => opened,
    put: (i: number, value: Buffer) => opened.database.batch([opened.values.put(keyOf(i), value)]),
    async get(i: number) {
      const [row] = await opened.database.getMany([keyOf(i)])
      return decodeSealed(keyOf(i), row)
    },
    async reopen(meanwhile = async () => {}) {
      await opened.database.close()
      await meanwhile()
      opened = await directory.open()
    }
  }
}

test('values go to files only from their feature level on, and earlier ones are read in their rows', async (t) => {
  const { directory, opened, put, get, reopen } = await setUp(t)
  const values = [randomBytes(5000), randomBytes(5000)]
  opened().values.followFeatureLevel(valueFilesLevel - 1)
  await put(0, values[0])
  assert.deepEqual(await valueFileNumbers(directory), [])
  opened().values.followFeatureLevel(valueFilesLevel)
  await put(1, values[1])
  assert.deepEqual(await valueFileNumbers(directory), [1])
  await reopen()
  assert.deepEqual([await get(0), await get(1)], values)
})

test('more files than descriptors are read at once, compressed or not', async (t) => {
  const { opened, put, get } = await setUp(t)
  opened().values.followFeatureLevel(valueFilesLevel)
  const values = Array.from({ length: 30 }, (_, i) =>
    i % 2 === 0 ? randomBytes(200_000) : Buffer.from(randomBytes(100_000).toString('hex'))
  )
  for (const [i, value] of values.entries()) await put(i, value)
  assert.deepEqual(await Promise.all(values.map((_, i) => get(i))), values)
  assert.ok(opened().values.liveBytes < 0.8 * 30 * 200_000)
})

test('a value reaches its file without a copy, and a batch without one touches no file', async (t) => {
  const { opened, put } = await setUp(t)
  const { values, database } = opened()
  values.followFeatureLevel(valueFilesLevel)
  const [append, synced] = ['append', 'synced'].map((name) => t.mock.method(values.appender, name))
  const value = randomBytes(5000)
  await put(0, value)
  assert.equal(append.mock.calls[0].arguments[0].at(-1), value)
  await database.batch([{ type: 'put', key: Buffer.from('o1'), value }])
  assert.deepEqual([append.mock.callCount(), synced.mock.callCount()], [1, 1])
})

test('a salvage keeps the value files', async (t) => {
  const { data, opened, put, get, reopen } = await setUp(t)
  opened().values.followFeatureLevel(valueFilesLevel)
  const value = randomBytes(5000)
  await put(0, value)
  await reopen(async () => {
    await writeFile(join(data, 'db', 'CURRENT'), 'MANIFEST-999999\n')
    assert.equal((await salvageDatabase(data)).kind, 'salvaged')
    await rm(join(data, 'db.before-salvage'), { recursive: true })
  })
  assert.deepEqual(await get(0), value)
})

test('a sample tells the values that compress from random ones', () => {
  for (const size of [4097, 16_384, 100_000, 1_000_000]) {
    const random = randomBytes(size)
    const text = Buffer.from(random.toString('base64').slice(0, size))
    const mixed = Buffer.concat([random.subarray(size >> 1), text.subarray(size >> 1)])
    const repeated = Buffer.alloc(size, random.subarray(0, 500))
    assert.deepEqual([text, mixed, repeated, Buffer.alloc(size)].map(mayCompress), [
      true,
      true,
      true,
      true
    ])
  }
  const mistaken = Array.from({ length: 1000 }, () => randomBytes(5000)).filter(mayCompress)
  assert.ok(mistaken.length < 5)
})
