import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mkdtemp, readdir, readFile, rm, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, test } from 'node:test'
import { Level } from 'level'
import { AnnealError } from '../../../core/errors.ts'
import { explainFirstReads, openFiles, openLevel } from '../../../storage/leveldb/level.ts'
import { dueRange, makeObjectKey, metaRowKey, objectsRange } from '../../../storage/rows/keys.ts'
import { rowOnly } from '../../../storage/rows/row-loader.ts'
import { keyOf, openStore, put, valuesOf, whenLoaded, writeOf } from '../open-store.ts'
import { temporaryLevel } from '../temporary-level.ts'

const options = {
  cacheBytes: 1024 * 1024,
  writeBufferBytes: 256 * 1024,
  tableBytes: 1024 * 1024,
  maxOpenTables: 64
}

describe('a LevelDB', () => {
  test('keeps rows across a restart and returns slices in key order', async (t) => {
    const parent = await mkdtemp(join(tmpdir(), 'anneal-level-'))
    t.after(() => rm(parent, { recursive: true, force: true }))
    const directory = join(parent, 'made', 'as', 'needed')
    const database = await openLevel(directory, options)
    const rows = [[0], [0x7f], [0x7f, 0], [0x80], [0xff]].map((row) => Buffer.from(row))
    const operations = [...rows].reverse().map((key) => ({ type: 'put' as const, key, value: key }))
    await database.batch(operations)
    await database.close()

    const again = await openLevel(directory, options)
    assert.deepEqual(await again.slice(Buffer.of(0x7f), Buffer.of(0xff), 10), [
      [Buffer.of(0x7f), Buffer.of(0x7f)],
      [Buffer.of(0x7f, 0), Buffer.of(0x7f, 0)],
      [Buffer.of(0x80), Buffer.of(0x80)]
    ])
    assert.equal((await again.slice(Buffer.of(0), Buffer.of(0xff), 2)).length, 2)
    assert.deepEqual((await again.getMany([Buffer.of(0x7f)]))[0], Buffer.of(0x7f))
    assert.equal((await again.getMany([Buffer.of(1)]))[0], undefined)
    await again.close()
  })

  test('returns an empty slice when it is empty', async (t) => {
    const { database } = await temporaryLevel(t)
    assert.deepEqual(await database.slice(Buffer.of(1), Buffer.of(9), 10), [])
  })

  test('applies the operations of a batch in order', async (t) => {
    const { database } = await temporaryLevel(t)
    const key = Buffer.of(1)
    await database.batch([
      { type: 'put', key, value: Buffer.of(1) },
      { type: 'del', key },
      { type: 'put', key, value: Buffer.of(2) }
    ])
    assert.deepEqual((await database.getMany([key]))[0], Buffer.of(2))
  })

  test('does not compact when a new directory receives objects in key order', async (t) => {
    const { directory, database } = await temporaryLevel(t)
    // More incompressible data than the first level holds.
    const rows = 5000
    const name = { type: 'put', key: metaRowKey('name'), value: Buffer.of(1) } as const
    await database.batch([name])
    for (let i = 0; i < rows; i++) {
      const ringPosition = Buffer.alloc(8)
      ringPosition.writeUInt32BE(i * 800_000)
      const key = makeObjectKey(ringPosition, Buffer.from('b'), Buffer.from(`${i}`)).row
      await database.batch([{ type: 'put', key, value: randomBytes(4000) }])
    }
    await database.close()
    const log = await readFile(join(directory, 'LOG'), 'utf8')
    assert.ok(log.split('Level-0 table').length > 20, 'tables were written')
    assert.equal(/Compacted .*/.exec(log)?.[0], undefined)
  })

  test('with an unreadable table gives advice on the first read', async (t) => {
    const { directory, database } = await temporaryLevel(t, 64 * 1024)
    const value = Buffer.alloc(1000, 1)
    for (let i = 0; i < 100; i++) {
      await database.batch([{ type: 'put', key: Buffer.of(1, i), value }])
    }
    // A closed database creates and deletes no tables.
    await database.close()
    const tables = (await readdir(directory)).filter((name) => name.endsWith('.ldb'))
    assert.ok(tables.length > 0)
    for (const name of tables) await truncate(join(directory, name))
    const opened = await openLevel(directory, options)
    t.after(() => opened.close())
    const thrown = await opened.slice(Buffer.of(0), Buffer.of(9), 1000).then(
      () => null,
      (error: unknown) => error
    )
    const explained = explainFirstReads(directory, thrown)
    assert.ok(explained instanceof AnnealError)
    assert.match(explained.message, /\.ldb: .*Move the directory away/)
    const other = new Error('something else')
    assert.equal(explainFirstReads(directory, other), other)
  })

  test('that is locked is refused with advice', async (t) => {
    const { directory, database } = await temporaryLevel(t)
    await database.close()
    // A handle holds the lock as another process would.
    const holder = await openFiles(directory, options)
    t.after(() => holder.close())
    await assert.rejects(openLevel(directory, options), (error) => {
      assert.ok(error instanceof AnnealError)
      assert.ok(error.message.includes(directory))
      assert.match(error.message, /Another process has it open/)
      return true
    })
  })

  test('that fails as it is opened can be opened again by the same process', async (t) => {
    const directory = await mkdtemp(join(tmpdir(), 'anneal-level-'))
    t.after(() => rm(directory, { recursive: true, force: true }))
    const failing = t.mock.method(Object(Level.prototype), 'compactRange', async () => {
      throw new Error('IO error: the disk has failed')
    })
    await assert.rejects(openLevel(directory, options), /the disk has failed/)
    failing.mock.restore()
    const database = await openLevel(directory, options)
    await database.close()
  })

  test('with damaged files is refused with advice', async (t) => {
    const directory = await mkdtemp(join(tmpdir(), 'anneal-level-'))
    t.after(() => rm(directory, { recursive: true, force: true }))
    const database = await openLevel(directory, options)
    await database.close()
    await writeFile(join(directory, 'CURRENT'), 'MANIFEST-999999\n')
    await assert.rejects(openLevel(directory, options), (error) => {
      assert.ok(error instanceof AnnealError)
      assert.match(error.message, /Move the directory away|Check that the directory/)
      return true
    })
  })

  test('whose path is a file is refused with advice', async (t) => {
    const directory = await mkdtemp(join(tmpdir(), 'anneal-level-'))
    t.after(() => rm(directory, { recursive: true, force: true }))
    const file = join(directory, 'file')
    await writeFile(file, '')
    await assert.rejects(openLevel(file, options), (error) => {
      assert.ok(error instanceof AnnealError)
      assert.ok(error.message.includes(file))
      return true
    })
  })
})

test('a store on LevelDB keeps acknowledged writes across a clean stop', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-level-'))
  t.after(() => rm(directory, { recursive: true, force: true }))
  const timers = { set: () => ({}), clear() {}, atEndOfTick: setImmediate }
  const first = await openStore(await openLevel(directory, options), { timers })
  const key = keyOf('key')
  const beside = keyOf('beside')
  await whenLoaded(first, key, () => put(first.store, key, writeOf('x'.repeat(5000))).durable)
  await first.store.withRows(beside, rowOnly, () =>
    put(first.store, beside, writeOf('staged when the stop came'))
  )
  await first.store.close()

  const second = await openStore(await openLevel(directory, options), { timers })
  t.after(() => second.store.close())
  const read = (one: typeof key) => whenLoaded(second, one, () => valuesOf(second.store, one))
  assert.deepEqual(await read(key), ['x'.repeat(5000)])
  assert.deepEqual(await read(beside), ['staged when the stop came'])
})

test('fences stop scans of objects and tombstones before the deleted values', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-level-'))
  t.after(() => rm(directory, { recursive: true, force: true }))
  const timers = { set: () => ({}), clear() {}, atEndOfTick: setImmediate }
  const ends = [objectsRange, dueRange('tombstone'), dueRange('expiry')].map(({ to }) => to)
  // The second pass uses a directory without fences.
  for (const name of ['new', 'existing']) {
    const database = await openLevel(directory, options)
    const { store } = await openStore(database, { timers })
    assert.equal(store.isNew, name === 'new')
    for (const end of ends) {
      const [row] = await database.slice(end, Buffer.of(0xff), 1)
      assert.deepEqual(row?.[0], end, name)
    }
    await database.batch(ends.map((key) => ({ type: 'del', key })))
    await store.close()
  }
})

describe('the statistics of the levels', () => {
  test('count the tables that were written', async (t) => {
    const { database } = await temporaryLevel(t, 8 * 1024 * 1024)
    const value = randomBytes(3 * 1024 * 1024)
    await database.batch([{ type: 'put', key: Buffer.from('a'), value }])
    assert.equal(database.levels?.stats().writtenBytes, 0)
    await database.levels?.compact(
      { from: Buffer.of(0), to: Buffer.of(0) },
      Number.POSITIVE_INFINITY
    )
    const { levelBytes = [], writtenBytes = 0 } = database.levels?.stats() ?? {}
    assert.deepEqual(levelBytes.filter(Boolean), [value.length])
    assert.ok(writtenBytes >= value.length)
  })

  test('leave out the log of the previous run, which a start writes as a table', async (t) => {
    const { directory, database } = await temporaryLevel(t, 8 * 1024 * 1024)
    const value = randomBytes(3 * 1024 * 1024)
    await database.batch([{ type: 'put', key: Buffer.from('a'), value }])
    await database.close()
    const reopened = await openLevel(directory, options)
    const stats = reopened.levels?.stats()
    await reopened.close()
    assert.deepEqual(stats?.levelBytes.filter(Boolean), [value.length])
    assert.equal(stats?.writtenBytes, 0)
  })
})
