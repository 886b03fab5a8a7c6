import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { appendFile, mkdtemp, readFile, rm, stat, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, type TestContext, test } from 'node:test'
import { AnnealError } from '../../../core/errors.ts'
import { openBatchChain } from '../../../storage/leveldb/batch-chain.ts'
import { DatabaseDirectory } from '../../../storage/leveldb/database-directory.ts'
import { checkFiles } from '../../../storage/leveldb/files/check-files.ts'
import { checkTable } from '../../../storage/leveldb/files/check-table.ts'
import { readLevelManifest } from '../../../storage/leveldb/files/manifest.ts'
import { openSyncedFile } from '../../../storage/leveldb/files/synced-file.ts'
import { openFiles, openLevel } from '../../../storage/leveldb/level.ts'
import { salvageDatabase } from '../../../storage/leveldb/salvage/salvage-database.ts'
import { areFilesDamaged } from '../../../storage/rows/damage.ts'
import type { Database } from '../../../storage/rows/database.ts'
import { decodeSealed, encodeSealed } from '../../../storage/rows/row-codec.ts'
import { silentLog } from '../../support/silent-log.ts'
import { levelOptions } from '../damaged-level.ts'

const ballot = 'a ballot'
const put = (database: Database, key: string, bytes: number) =>
  database.batch([{ type: 'put', key: Buffer.from(key), value: randomBytes(bytes) }])
const flush = ({ levels }: Database) =>
  levels?.compact({ from: Buffer.of(0), to: Buffer.of(0) }, Infinity)
const has = async (database: Database, key: string) =>
  (await database.getMany([Buffer.from(key)]))[0] !== undefined

async function edit(path: string, change: (bytes: Buffer) => Uint8Array): Promise<void> {
  await writeFile(path, change(await readFile(path)), { flag: 'r+' })
}
const flip = (path: string, at: number) =>
  edit(path, (bytes) => bytes.with(at, bytes.readUInt8(at) ^ 1))
const zero = (path: string, at: number) => edit(path, (bytes) => bytes.fill(0, at, at + 4096))

/** Opens a database whose links and mark, after `stopSyncing`, are those that 0.4.0 wrote with `durability: os`. */
async function openAsEarlierRelease(data: string, directory: string) {
  const level = await openLevel(directory, levelOptions)
  const file = await openSyncedFile(data, silentLog)
  let [synced, isSyncing] = [0, true]
  const record = (number: number) => {
    if (isSyncing) synced = number
    file.record(synced)
  }
  const batch: Database['batch'] = (operations) => {
    const link = operations.at(-1)
    if (isSyncing || link?.type !== 'put') return level.batch(operations)
    // The content of a link begins with the number of the last synced batch.
    const value = encodeSealed(link.key, decodeSealed(link.key, link.value).with(0, synced))
    return level.batch(operations.with(-1, { ...link, value }))
  }
  const close = () => level.close().then(file.close)
  const { database } = await openBatchChain(
    { ...level, batch, close },
    { number: 0, record },
    silentLog
  )
  const stopSyncing = () => {
    isSyncing = false
  }
  return { database, stopSyncing }
}

/** A closed database with a ballot row in a table. Its log has synced and then unsynced batches, each over several blocks. */
async function written(t: TestContext) {
  const data = await mkdtemp(join(tmpdir(), 'anneal-files-'))
  t.after(() => rm(data, { recursive: true }))
  const files = new DatabaseDirectory(data, levelOptions, silentLog)
  const { directory } = files
  const { database, stopSyncing } = await openAsEarlierRelease(data, directory)
  await put(database, ballot, 8)
  await put(database, 'o in a table', 8)
  const oldManifestBytes = (await readLevelManifest(directory)).intactBytes
  await flush(database)
  const { path: manifest, log: logName, tables } = await readLevelManifest(directory)
  const log = join(directory, logName ?? '')
  for (const key of ['o 1', 'o 2', 'o synced']) await put(database, key, 70_000)
  const syncedBytes = (await stat(log)).size
  stopSyncing()
  for (const key of ['o 4', 'o 5', 'o 6']) await put(database, key, 70_000)
  await database.close()
  const table = join(directory, [...tables.keys()].at(-1) ?? '')
  return {
    data,
    files,
    directory,
    mark: join(data, 'synced'),
    manifest,
    oldManifestBytes,
    log,
    syncedBytes,
    table
  }
}
type Harms = Record<string, (files: Awaited<ReturnType<typeof written>>) => Promise<unknown>>

const powerCuts: Harms = {
  'a log that ends inside a record': ({ log, syncedBytes }) => truncate(log, syncedBytes + 40_000),
  'a hole before intact unsynced records': ({ log, syncedBytes }) => zero(log, syncedBytes),
  'a hole inside an unsynced record': ({ log, syncedBytes }) => zero(log, syncedBytes + 40_000),
  'zeros after the log': ({ log }) => appendFile(log, Buffer.alloc(50_000)),
  'garbage after the log': ({ log }) => appendFile(log, Buffer.alloc(50_000, 'garbage')),
  'a torn record in the manifest': ({ manifest }) => appendFile(manifest, 'torn\x04\0\x01ed\0\0'),
  'a half-written table': ({ directory }) => writeFile(join(directory, '000099.ldb'), 'half'),
  'a torn mark': ({ mark }) => flip(mark, 9)
}

describe('a power cut costs no ballot and no synced row:', () => {
  for (const [name, harm] of Object.entries(powerCuts)) {
    test(name, async (t) => {
      const closed = await written(t)
      await harm(closed)
      for (let start = 0; start < 2; start++) {
        const { database, isSalvaged } = await closed.files.open()
        const found = [isSalvaged, await has(database, ballot), await has(database, 'o synced')]
        await put(database, 'm identity', 8)
        await database.close()
        assert.deepEqual(found, [false, true, true])
      }
    })
  }
})

const losses: Harms = {
  'a log without its last synced byte': ({ log, syncedBytes }) => truncate(log, syncedBytes - 1),
  'a hole among the synced records': ({ log }) => zero(log, 80_000),
  'such a hole, and no mark': ({ log, mark }) => Promise.all([zero(log, 80_000), rm(mark)]),
  'a missing log': ({ log }) => rm(log),
  'a manifest that is rolled back': ({ manifest, oldManifestBytes }) =>
    truncate(manifest, oldManifestBytes),
  'a ballot row that has changed in intact files': async ({ directory }) => {
    const level = await openFiles(directory, levelOptions)
    await level.put(Buffer.from(ballot), Buffer.from('older'))
    await level.close()
  }
}

describe('a loss costs the ballots, and is reported until a start has completed:', () => {
  for (const [name, harm] of Object.entries(losses)) {
    test(name, async (t) => {
      const closed = await written(t)
      const { files } = closed
      await harm(closed)
      for (const end of ['before a batch', 'after a batch', 'serving', 'healed']) {
        const { database, isSalvaged, onStarted } = await files.open().catch(async (thrown) => {
          await files.markDamaged(AnnealError.from(thrown))
          await salvageDatabase(closed.data)
          return files.open()
        })
        const found = [isSalvaged, await has(database, ballot), await has(database, 'o in a table')]
        if (end === 'serving') onStarted()
        if (end !== 'before a batch') await put(database, 'm identity', 8)
        await database.close()
        assert.deepEqual(found, [end !== 'healed', false, true], end)
      }
    })
  }
})

test('a flipped bit in any byte of a table is found, except in the padding of its footer', async (t) => {
  const { table } = await written(t)
  const intact = await readFile(table)
  for (const [at, byte] of intact.entries()) {
    if (byte === 0 && at >= intact.length - 48) continue
    await writeFile(table, intact.with(at, byte ^ (1 << (at % 8))), { flag: 'r+' })
    await assert.rejects(checkTable(table, intact.length), areFilesDamaged, `byte ${at}`)
  }
})

test('a start condenses a long manifest, and LevelDB finds all rows with it', async (t) => {
  const { files, directory } = await written(t)
  const { database } = await files.open()
  // Each table brings its first and its last key into the manifest.
  const keys = Array.from({ length: 48 }, (_, i) => `o a${i % 3} ${'long '.repeat(20_000)}`)
  for (const key of keys) {
    await put(database, key, 8)
    await database.levels?.compact({ from: Buffer.from('o'), to: Buffer.from('p') }, Infinity)
  }
  await database.close()
  const long = await readLevelManifest(directory)
  await checkFiles(directory, Infinity)
  const short = await readLevelManifest(directory)
  assert.ok(short.intactBytes < long.intactBytes / 2, `${short.intactBytes} of ${long.intactBytes}`)
  assert.deepEqual([short.tables, short.log], [long.tables, long.log])
  const reopened = (await files.open()).database
  for (const key of [...keys, ballot, 'o 6']) assert.ok(await has(reopened, key))
  await reopened.close()
})

test('large tables and a long manifest pass the check, also while LevelDB compacts', async (t) => {
  const { files, directory } = await written(t)
  const { database } = await files.open()
  for (let table = 0; table < 12; table++) {
    for (let i = 0; i < 80; i++) await put(database, `o ${'long '.repeat(600)} ${i}`, 9000)
    await Promise.all([flush(database), database.levels?.checkTables(0.7)])
  }
  await database.close()
  const { path, intactBytes } = await readLevelManifest(directory)
  assert.equal(intactBytes, (await stat(path)).size)
  assert.ok(intactBytes > 32 * 1024, `${intactBytes} bytes span blocks`)
  await (await files.open()).database.close()
})
