import assert from 'node:assert/strict'
import { type FileHandle, open, readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { withSyncBarrier } from '../../../storage/leveldb/sync-barrier.ts'
import { temporaryLevel } from '../temporary-level.ts'

/** A database that also has an older log, as it does while LevelDB writes that log's table. */
async function withTwoLogs(t: TestContext) {
  const { directory, database } = await temporaryLevel(t, 256 * 1024)
  const older = await open(join(directory, 'older.log'), 'w')
  await older.writeFile('unsynced')
  await older.close()
  const syncedSizes: number[] = []
  const prototype: FileHandle = Object.getPrototypeOf(older)
  const datasync = t.mock.method(prototype, 'datasync', async function (this: FileHandle) {
    syncedSizes.push((await this.stat()).size)
  })
  const write = (name: string, sync: boolean) =>
    database.batch([{ type: 'put', key: Buffer.from(name), value: Buffer.alloc(100) }], { sync })
  return { directory, database, syncedSizes, datasync, write }
}

test('all logs are synced before a synced batch is appended', async (t) => {
  const { directory, syncedSizes, write } = await withTwoLogs(t)
  await write('row', false)
  const logs = (await readdir(directory)).filter((name) => name.endsWith('.log'))
  const sizes = await Promise.all(
    logs.map(async (name) => (await stat(join(directory, name))).size)
  )
  await write('checkpoint', true)
  assert.equal(sizes.length, 2)
  assert.deepEqual(syncedSizes, sizes)
})

test('only a synced batch after unsynced ones costs an extra sync', async (t) => {
  const { syncedSizes, write } = await withTwoLogs(t)
  for (const sync of [true, true, false, false]) await write('row', sync)
  assert.deepEqual(syncedSizes, [])
})

test('a synced batch is not written if the logs cannot be synced', async (t) => {
  const { database, datasync, write } = await withTwoLogs(t)
  datasync.mock.mockImplementation(() => Promise.reject(new Error('EIO')))
  await write('row', false)
  await assert.rejects(write('checkpoint', true), /EIO/)
  assert.equal((await database.getMany([Buffer.from('checkpoint')]))[0], undefined)
  assert.equal(datasync.mock.callCount(), 1)
})

test('a barrier waits out a brief shortage of file descriptors', async (t) => {
  const { database } = await temporaryLevel(t, 256 * 1024)
  let attempts = 0
  const ordered = withSyncBarrier(database, async () => {
    if (++attempts < 3) throw new Error("EMFILE: too many open files, scandir 'db'")
  })
  const key = Buffer.from('row')
  for (const sync of [false, true])
    await ordered.batch([{ type: 'put', key, value: key }], { sync })
  assert.equal(attempts, 3)
})
