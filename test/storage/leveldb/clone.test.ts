import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, readFile, rename, rm, stat, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { type TestContext, test } from 'node:test'
import { DecodeError } from '../../../core/errors.ts'
import { PartialClone } from '../../../storage/leveldb/clone/partial-clone.ts'
import { RoundReader } from '../../../storage/leveldb/clone/round-reader.ts'
import { sendRound } from '../../../storage/leveldb/clone/send-round.ts'
import { DatabaseDirectory } from '../../../storage/leveldb/database-directory.ts'
import { readLevelManifest } from '../../../storage/leveldb/files/manifest.ts'
import { readSyncedNumber } from '../../../storage/leveldb/files/synced-file.ts'
import { openLevel } from '../../../storage/leveldb/level.ts'
import { areFilesDamaged } from '../../../storage/rows/damage.ts'
import { type Database, slicesOf } from '../../../storage/rows/database.ts'
import { metaRowKey, objectsRange } from '../../../storage/rows/keys.ts'
import { silentLog } from '../../support/silent-log.ts'

const options = { cacheBytes: 2 ** 20, writeBufferBytes: 2 ** 22, tableBytes: 0, maxOpenTables: 99 }
const nothing = { from: Buffer.of(0), to: Buffer.of(0) }
const keyOf = (i: number) => Buffer.from(`o${String(i).padStart(4, '0')}`)
const rowOf = (i: number) => ({ type: 'put', key: keyOf(i), value: randomBytes(999) }) as const

/** A real database with one row in each of its tables, and an empty data directory beside it. */
async function setUp(t: TestContext, tables: number) {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-clone-'))
  const [from, to] = [join(directory, 'from'), join(directory, 'to')]
  await mkdir(to)
  const files = new DatabaseDirectory(from, options, silentLog)
  // The links of the chain would make the tables overlap, and LevelDB would merge them.
  const level = await openLevel(files.directory, options)
  for (let i = 0; i < tables; i++) {
    await level.batch([rowOf(i)])
    await level.levels?.compact(nothing, Infinity)
  }
  await level.close()
  const { database } = await files.open()
  t.after(() => database.close().finally(() => rm(directory, { recursive: true })))
  const put = (i: number) => database.batch([rowOf(i)])
  await database.batch([{ type: 'put', key: metaRowKey('identity'), value: Buffer.from('n1') }])

  /** Runs one round, as a new run of the command does. `onBytes` is awaited before each part of the answer. */
  const round = async (opening = 'first', onBytes = async (_bytes: Buffer) => {}) => {
    const clone = await PartialClone.open(to)
    const received = new Set(opening === clone.source.opening ? await clone.tables() : [])
    const names: string[] = []
    async function* answer() {
      for await (const bytes of sendRound(
        from,
        { opening, clusterId: 'c', featureLevel: 1 },
        received
      )) {
        names.push(...(/^\{"name":"(.+?)"/.exec(String(bytes))?.slice(1) ?? []))
        await onBytes(bytes)
        yield Buffer.from(bytes)
      }
    }
    const chunks = answer()
    try {
      const reader = new RoundReader(chunks)
      const head = await reader.head()
      await clone.beginRound('n1', head)
      const isComplete = await clone.receive(reader)
      return { clone, names, isComplete, prepare: () => clone.prepare(head, options) }
    } finally {
      await chunks.return()
    }
  }
  const finish = async (opening = 'first') => {
    let last = await round(opening)
    while (!last.isComplete) last = await round(opening)
    await last.prepare()
    await last.clone.install()
    const opened = await new DatabaseDirectory(to, options, silentLog).open()
    try {
      assert.equal(opened.isSalvaged, false)
      assert.deepEqual(await objectsOf(opened.database), await objectsOf(database))
      assert.deepEqual(await opened.database.getMany([metaRowKey('identity')]), [undefined])
    } finally {
      await opened.database.close()
    }
    return last
  }
  const compact = () => database.levels?.compact(objectsRange, Infinity)
  return { from: files.directory, source: from, to, put, compact, round, finish }
}

async function objectsOf(database: Database) {
  return (await Readable.from(slicesOf(database, objectsRange)).toArray()).flat()
}

test('a clone has the rows of a source that compacts and deletes its tables between the rounds', async (t) => {
  const { to, put, compact, round, finish } = await setUp(t, 20)
  assert.equal((await round()).isComplete, false)
  assert.equal(existsSync(join(to, 'db')), false)
  for (const i of [0, 19]) await put(i)
  await compact()
  await put(20)
  await finish()
})

test('the last round is a checkpoint, although the source deletes its files meanwhile', async (t) => {
  const { from, put, compact, round } = await setUp(t, 5)
  let compacted: Promise<unknown> | undefined
  const last = await round('first', async () => {
    compacted ??= put(0)
      .then(() => put(4))
      .then(compact)
    await compacted
  })
  assert.ok(last.names.some((name) => name.endsWith('.ldb') && !existsSync(join(from, name))))
  assert.ok(last.isComplete)
  await last.prepare()
})

test('a large round leaves out the tables that vanish before their turn', async (t) => {
  const { put, compact, round, finish } = await setUp(t, 300)
  let compacted: Promise<unknown> | undefined
  const first = await round('first', async () => {
    compacted ??= put(0)
      .then(() => put(299))
      .then(compact)
    await compacted
  })
  assert.deepEqual([first.isComplete, first.names.length], [false, 16])
  await finish()
})

test('a run that was interrupted after opening the copy resumes with its tables', async (t) => {
  const { put, round, finish } = await setUp(t, 10)
  const first = await round()
  await first.prepare()
  await put(10)
  const { names } = await finish()
  assert.deepEqual(
    names.filter((name) => name.endsWith('.ldb')),
    []
  )
})

test('the tables of another opening are not resumed, although they have the same names', async (t) => {
  const [earlier, later] = [await setUp(t, 10), await setUp(t, 10)]
  await earlier.round()
  await rm(later.to, { recursive: true })
  await rename(earlier.to, later.to)
  await later.finish('second')
})

test('a damaged table is refused, and does not get its name', async (t) => {
  const { from, to, round } = await setUp(t, 3)
  const name = [...(await readLevelManifest(from)).tables.keys()].at(-1) ?? ''
  const bytes = await readFile(join(from, name))
  bytes.writeUInt8(bytes.readUInt8(100) ^ 1, 100)
  await writeFile(join(from, name), bytes)
  await assert.rejects(round(), areFilesDamaged)
  assert.equal(existsSync(join(to, 'db.clone', name)), false)
})

test('a source that has lost a table refuses the round', async (t) => {
  const { from, round } = await setUp(t, 3)
  const [name = ''] = (await readLevelManifest(from)).tables.keys()
  await rm(join(from, name))
  await assert.rejects(round(), new RegExp(`${name} is missing`))
})

test('a shortened log is refused', async (t) => {
  const { from, source, put, round } = await setUp(t, 1)
  const log = join(from, (await readLevelManifest(from)).log ?? '')
  const { size } = await stat(log)
  await put(1)
  // The mark is written in the background.
  while ((await readSyncedNumber(source).catch(() => 0)) < 2);
  await truncate(log, size)
  await assert.rejects((await round()).prepare(), areFilesDamaged)
})

test('the marks of the lost database do not apply to the clone', async (t) => {
  const { to, finish } = await setUp(t, 1)
  const lost = await setUp(t, 1)
  for (let i = 0; i < 9; i++) await lost.put(i)
  await writeFile(join(to, 'synced'), await readFile(join(lost.source, 'synced')))
  await writeFile(join(to, 'salvaging'), '')
  await finish()
  assert.equal(existsSync(join(to, 'salvaging')), false)
})

test('a reader refuses what no source sends', async () => {
  const readerOf = (text: string) => new RoundReader(Readable.from([Buffer.from(text)]))
  for (const text of ['', '<html>\n', '{"opening":"a"}\n', 'null\n'])
    await assert.rejects(readerOf(text).head(), DecodeError)
  for (const name of ['../format', 'CURRENT', '000001.ldb/..', '000001.ldb\n'])
    await assert.rejects(readerOf(`${JSON.stringify({ name, size: 1 })}\n`).nextFile(), DecodeError)
  await assert.rejects(Readable.from(readerOf('short').bytes(6)).toArray(), DecodeError)
})

test('a round without a file, and a table without a footer, are refused', async (t) => {
  const { clone } = await (await setUp(t, 1)).round()
  const receive = (text: string) =>
    clone.receive(new RoundReader(Readable.from([Buffer.from(text)])))
  await assert.rejects(receive(''), DecodeError)
  await assert.rejects(receive('{"name":"000099.ldb","size":3}\nabc'), areFilesDamaged)
})
