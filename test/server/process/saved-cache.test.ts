import assert from 'node:assert/strict'
import { mkdtemp, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { reloadCache, saveCache } from '../../../server/process/saved-cache.ts'
import { withRowCache } from '../../../storage/leveldb/database-stack.ts'
import { keyOf, memoryDatabase, openStore, put, writeOf } from '../../storage/open-store.ts'
import { onEventLoop } from '../../storage/temporary-level.ts'

/** Saves a cache with one key. `start` opens a node with an empty cache on the same rows. */
async function saved(t: TestContext) {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-cache-'))
  t.after(() => rm(directory, { recursive: true, force: true }))
  const disk = await memoryDatabase()
  const lines: string[] = []
  const say = (_fields: object, message: string) => void lines.push(message)
  const log = { debug: say, info: say, warn: say, error: say }
  const start = async (cacheBytes = 65_536) => {
    const { store } = await openStore(withRowCache(disk, cacheBytes), onEventLoop)
    return { store, log, isStopping: false }
  }
  const first = await start()
  await put(first.store, keyOf('a'), writeOf('value')).durable
  await saveCache(directory, first)
  return { directory, file: join(directory, 'cached-keys'), lines, start }
}

test('a save does not write through a link', async (t) => {
  const { directory, file, start } = await saved(t)
  const victim = join(directory, 'victim')
  await writeFile(victim, 'precious')
  await rm(file)
  await symlink(victim, file)
  await saveCache(directory, await start())
  assert.equal(await readFile(victim, 'utf8'), 'precious')
})

test('a failed save is logged, and does not throw', async (t) => {
  const { directory, lines, start } = await saved(t)
  await saveCache(join(directory, 'missing'), await start())
  assert.deepEqual(lines, ['cannot save the keys of the row cache'])
})

test('a stop during the warm-up keeps the list, and reports no success', async (t) => {
  const { directory, file, lines, start } = await saved(t)
  const list = await readFile(file)
  const node = { ...(await start()), isStopping: true }
  await reloadCache(directory, node)
  await saveCache(directory, node)
  assert.deepEqual(await readFile(file), list)
  assert.deepEqual(lines, [])
})

test('a node without a cache only deletes the list', async (t) => {
  const { directory, lines, start } = await saved(t)
  await reloadCache(directory, await start(0))
  assert.deepEqual(await readdir(directory), [])
  assert.deepEqual(lines, [])
})
