import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { cp, mkdir, mkdtemp, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, type TestContext, test } from 'node:test'
import { AnnealError } from '../../../../core/errors.ts'
import { DatabaseDirectory } from '../../../../storage/leveldb/database-directory.ts'
import { salvageDatabase } from '../../../../storage/leveldb/salvage/salvage-database.ts'
import { areFilesDamaged } from '../../../../storage/rows/damage.ts'
import { chainRange, fenceRowKeys } from '../../../../storage/rows/keys.ts'
import { silentLog } from '../../../support/silent-log.ts'

const options = {
  cacheBytes: 1024 * 1024,
  writeBufferBytes: 256 * 1024,
  tableBytes: 1024 * 1024,
  maxOpenTables: 64
}
const damage = new AnnealError('internal', 'a file is damaged')
const databaseProgram = new URL(
  '../../../../storage/leveldb/database-directory.ts',
  import.meta.url
).href
const key = Buffer.from('m kept')
const known = Buffer.from('k known')

/** A database that is marked as damaged, with one ordinary and one derived row. */
async function markedDamaged(t: TestContext) {
  const data = await mkdtemp(join(tmpdir(), 'anneal-database-'))
  t.after(() => rm(data, { recursive: true }))
  const database = new DatabaseDirectory(data, options, silentLog)
  const { database: level } = await database.open()
  const operations = [key, known].map((k) => ({ type: 'put', key: k, value: k }) as const)
  await level.batch([...operations])
  await level.close()
  await database.markDamaged(damage)
  return { data, database }
}

async function rowsIn(database: DatabaseDirectory): Promise<string[]> {
  const { database: level } = await database.open()
  const rows = await level.slice(chainRange.to, Buffer.of(0xff), 20)
  await level.close()
  const isFence = (row: Buffer) => fenceRowKeys.some((fence) => fence.equals(row))
  return rows.flatMap(([row]) => (isFence(row) ? [] : row.toString()))
}

async function findDamage(database: DatabaseDirectory): Promise<void> {
  await assert.rejects(database.open(), areFilesDamaged)
  await database.markDamaged(damage)
}

const namesIn = async (data: string) => (await readdir(data)).sort()
const salvage = async (data: string) => (await salvageDatabase(data)).kind

async function putRow(database: DatabaseDirectory, name: string): Promise<void> {
  const { database: level } = await database.open()
  await level.batch([{ type: 'put', key: Buffer.from(name), value: key }])
  await level.close()
}

describe('a damaged database of a node with other replicas', () => {
  async function setAside(t: TestContext) {
    const { data, database } = await markedDamaged(t)
    await database.noteReplicated()
    await new DatabaseDirectory(data, options, silentLog).setAsideIfDamaged()
    return { data, database }
  }

  test('is set aside by any process, and the empty one knows of the loss', async (t) => {
    const { data, database } = await setAside(t)
    const opened = await database.open()
    await opened.database.close()
    assert.deepEqual([opened.isSalvaged, database.isRefilling], [true, true])
    assert.deepEqual(await rowsIn(database), [])
    await database.setAsideIfDamaged()
    assert.deepEqual(await namesIn(data), ['db', 'db.damaged', 'refilling', 'replicated', 'synced'])
  })

  test('stays through further damage until the node is refilled, and can be salvaged', async (t) => {
    const { data, database } = await setAside(t)
    await putRow(database, 'm refilled in part')
    await database.markDamaged(damage)
    await database.setAsideIfDamaged()
    assert.deepEqual(await rowsIn(database), [])
    assert.equal(await salvage(data), 'salvaged')
    assert.deepEqual(await rowsIn(database), [String(key)])
    assert.equal(database.isRefilling, false)
  })

  test('gives way to the next damaged one once the node is refilled', async (t) => {
    const { data, database } = await setAside(t)
    await putRow(database, 'm refilled')
    await database.noteRefilled()
    await database.markDamaged(damage)
    await database.setAsideIfDamaged()
    assert.deepEqual(await namesIn(data), ['db.damaged', 'refilling', 'replicated', 'synced'])
    assert.equal(await salvage(data), 'salvaged')
    assert.deepEqual(await rowsIn(database), ['m refilled'])
  })
})

describe('a damaged database that may be the last copy', () => {
  test('prevents every start until it is salvaged, and is kept unchanged', async (t) => {
    const { data, database } = await markedDamaged(t)
    await database.noteReplicated()
    await database.noteSoleReplica()
    const files = await namesIn(join(data, 'db'))
    for (let start = 0; start < 2; start++)
      await assert.rejects(database.setAsideIfDamaged(), /only copy.*anneal salvage --data /)
    assert.equal(await salvage(data), 'salvaged')
    await database.setAsideIfDamaged()
    assert.deepEqual(await rowsIn(database), [String(key)])
    assert.deepEqual(await namesIn(data), ['db', 'db.before-salvage', 'synced'])
    assert.deepEqual(await namesIn(join(data, 'db.before-salvage')), files)
  })

  for (const isGone of [false, true]) {
    test(`is replaced by the copy that is complete already (old one ${isGone ? 'gone' : 'there'})`, async (t) => {
      const { data, database } = await markedDamaged(t)
      await cp(join(data, 'db'), join(data, 'db.salvaged'), { recursive: true })
      if (isGone) await rename(join(data, 'db'), join(data, 'db.before-salvage'))
      await assert.rejects(database.setAsideIfDamaged(), /was interrupted.*anneal salvage/)
      assert.equal(await salvage(data), 'resumed')
      assert.deepEqual(await rowsIn(database), [String(known), String(key)])
      assert.deepEqual(await namesIn(data), ['db', 'db.before-salvage', 'synced'])
    })
  }

  test('lets the node start empty if it was moved away', async (t) => {
    const { data, database } = await markedDamaged(t)
    await rename(join(data, 'db'), join(data, 'elsewhere'))
    await database.setAsideIfDamaged()
    assert.deepEqual(await rowsIn(database), [])
    assert.deepEqual(await namesIn(data), ['db', 'elsewhere', 'synced'])
  })

  test('is salvaged again if a copy was interrupted', async (t) => {
    const { data, database } = await markedDamaged(t)
    await mkdir(join(data, 'db.salvaged.part'))
    await writeFile(join(data, 'db.salvaged.part', '000003.log'), 'half')
    assert.equal(await salvage(data), 'salvaged')
    assert.deepEqual(await rowsIn(database), [String(key)])
  })
})

/** A database that holds `key`, and `known`, and has lost a row to a flipped bit in its log. */
async function withDamagedLog(t: TestContext) {
  const { data, database } = await markedDamaged(t)
  await rm(join(data, 'salvaging'))
  const sound = await database.open()
  assert.equal(sound.isSalvaged, false)
  const late = Buffer.from('m late')
  await sound.database.batch([{ type: 'put', key: late, value: late }])
  await sound.database.close()
  const [name = ''] = (await readdir(join(data, 'db'))).filter((file) => file.endsWith('.log'))
  const log = join(data, 'db', name)
  const bytes = await readFile(log)
  bytes.write('M', bytes.indexOf(late))
  await writeFile(log, bytes)
  return { data, database }
}

/** Opens the database in a process that dies at its first error message. */
async function openAndDie(data: string): Promise<void> {
  const program = `
    const { DatabaseDirectory } = await import(${JSON.stringify(databaseProgram)})
    const log = { debug() {}, info() {}, warn() {}, error: () => process.kill(process.pid, 'SIGKILL') }
    await new DatabaseDirectory(${JSON.stringify(data)}, ${JSON.stringify(options)}, log).open()`
  const child = spawn(process.execPath, ['--input-type=module', '-e', program], {
    stdio: 'inherit'
  })
  const [, signal] = await once(child, 'exit')
  assert.equal(signal, 'SIGKILL')
}

for (const deaths of [0, 2]) {
  test(`a database whose log is damaged opens without what was known of its rows, and says so once (after ${deaths} processes that died of it)`, async (t) => {
    const { data, database } = await withDamagedLog(t)
    for (let i = 0; i < deaths; i++) await openAndDie(data)
    const damaged = await database.open()
    assert.equal(damaged.isSalvaged, true)
    damaged.onStarted()
    await damaged.database.batch([])
    await damaged.database.close()
    assert.deepEqual(await rowsIn(database), [String(key)])
    const again = await database.open()
    assert.equal(again.isSalvaged, false)
    await again.database.close()
    assert.deepEqual(await readdir(data), ['db', 'synced'])
  })
}

test('a database without tables or logs starts empty, and knows of its loss', async (t) => {
  const { data, database } = await markedDamaged(t)
  await salvage(data)
  await rowsIn(database)
  for (const name of await readdir(join(data, 'db'))) {
    if (/\.(ldb|log)$/.test(name)) await rm(join(data, 'db', name))
  }
  await writeFile(join(data, 'db', 'CURRENT'), 'garbage')
  await findDamage(database)
  await assert.rejects(salvageDatabase(data), /no tables and no logs/)
  await database.noteReplicated()
  await database.setAsideIfDamaged()
  const opened = await database.open()
  await opened.database.close()
  assert.equal(opened.isSalvaged, true)
})

test('a log is enough to salvage a database from', async (t) => {
  const { data, database } = await markedDamaged(t)
  for (const name of await readdir(join(data, 'db'))) {
    if (!name.endsWith('.log')) await rm(join(data, 'db', name))
  }
  assert.equal(await salvage(data), 'salvaged')
  assert.deepEqual(await rowsIn(database), [String(key)])
})

test('if nothing is readable, the files stay and the error gives advice', async (t) => {
  const { data } = await markedDamaged(t)
  for (const name of await readdir(join(data, 'db'))) await rm(join(data, 'db', name))
  await mkdir(join(data, 'db', '000003.log'))
  await assert.rejects(salvageDatabase(data), {
    code: 'internal',
    message: /could not be salvaged: .*; .*Move the directory away/
  })
  assert.deepEqual(await namesIn(data), ['db', 'salvaging', 'synced'])
  assert.deepEqual(await readdir(join(data, 'db')), ['000003.log'])
})

/**
 * A database that compacts four tables when it is next opened, one with a key out of order. Each opening ticks the last
 * log into a table, and random values prevent compression. A broken block makes LevelDB's repair rewrite that table and
 * crash too.
 */
async function outOfOrder(t: TestContext, hasBrokenBlock = false) {
  const data = await mkdtemp(join(tmpdir(), 'anneal-database-'))
  t.after(() => rm(data, { recursive: true }))
  const database = new DatabaseDirectory(data, options, silentLog)
  for (let table = 0; table < 4; table++) {
    const { database: level } = await database.open()
    const names = Array.from({ length: 50 }, (_, i) => `m ${100 + i} ${table}`)
    // Nineteen of these rows fill a block.
    await level.batch(
      names.map((name) => ({ type: 'put', key: Buffer.from(name), value: randomBytes(420) }))
    )
    await level.close()
  }
  // The first table holds the fences.
  const [, first = ''] = (await readdir(join(data, 'db'))).filter((n) => n.endsWith('.ldb')).sort()
  const file = join(data, 'db', first)
  const bytes = await readFile(file)
  bytes.write('m 999', bytes.indexOf('m 100 0'))
  // This row starts the third block. Its lengths follow the second block's compression type.
  const packing = bytes.indexOf('m 138 0') - 9
  assert.equal(bytes[packing], 0)
  if (hasBrokenBlock) bytes[packing] = 99
  await writeFile(file, bytes)
  return { data, database }
}

describe('a database that crashes LevelDB', () => {
  test('is detected before it is opened, and salvaged', async (t) => {
    const { data, database } = await outOfOrder(t)
    await findDamage(database)
    assert.ok((await readdir(data)).includes('salvaging'))
    assert.equal(await salvage(data), 'salvaged')
    const { database: level } = await database.open()
    t.after(() => level.close())
    const rows = await level.slice(Buffer.from('m'), Buffer.from('n'), 1000)
    assert.ok(rows.length >= 150, `${rows.length} of 200 rows`)
  })

  test('is detected if only reading crashes', async (t) => {
    const { data, database } = await markedDamaged(t)
    assert.equal(await salvage(data), 'salvaged')
    for (const name of ['m 100', 'm 101']) {
      const { database: level } = await database.open()
      await level.batch([{ type: 'put', key: Buffer.from(name), value: randomBytes(200) }])
      await level.close()
    }
    await rowsIn(database)
    const [last = ''] = (await readdir(join(data, 'db')))
      .filter((n) => n.endsWith('.ldb'))
      .sort()
      .reverse()
    const file = join(data, 'db', last)
    const bytes = await readFile(file)
    // The unshared key length. LevelDB expects at least its own eight bytes.
    const length = bytes.indexOf('m 101') - 3
    assert.equal(bytes[length], 5 + 8)
    bytes[length] = 3
    await writeFile(file, bytes)
    await findDamage(database)
    assert.ok((await readdir(data)).includes('salvaging'))
    assert.equal(await salvage(data), 'salvaged')
    assert.deepEqual(await rowsIn(database), ['m 100', String(key)])
  })

  test('is salvaged without the table that always crashes', async (t) => {
    const { data, database } = await outOfOrder(t, true)
    await rm(join(data, 'db', 'CURRENT'))
    await database.markDamaged(damage)
    assert.equal(await salvage(data), 'salvaged')
    assert.deepEqual((await readdir(data)).sort(), ['db', 'db.before-salvage', 'synced'])
    const { database: level } = await database.open()
    t.after(() => level.close())
    const rows = await level.slice(Buffer.from('m'), Buffer.from('n'), 1000)
    assert.equal(rows.length, 150, 'the rows of the three others')
  })

  test('is not confused with a healthy one', async (t) => {
    const { data, database } = await markedDamaged(t)
    assert.equal(await salvage(data), 'salvaged')
    assert.equal(await salvage(data), 'intact')
    assert.deepEqual(await rowsIn(database), [String(key)])
    assert.deepEqual((await readdir(data)).sort(), ['db', 'db.before-salvage', 'synced'])
  })
})
