import assert from 'node:assert/strict'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { sum } from '../../../core/lists.ts'
import { DatabaseDirectory } from '../../../storage/leveldb/database-directory.ts'
import type { LevelOptions } from '../../../storage/leveldb/level-options.ts'
import { runWithDatabase } from '../../../storage/leveldb/run-with-database.ts'
import { silentLog } from '../../support/silent-log.ts'

const gibi = 2 ** 30

/** Starts after some crashes, and scrubs 1/32 of the rows. Returns what was asked of the checks of the tables. */
async function startAfter(t: TestContext, crashes: number) {
  const data = await mkdtemp(join(tmpdir(), 'anneal-crashes-'))
  t.after(() => rm(data, { recursive: true }))
  if (crashes > 0) await writeFile(join(data, 'opening'), String(crashes - 1))
  const passes: number[] = []
  const levels = { checkTables: async (share: number) => passes.push(share) }
  const open = t.mock.method(DatabaseDirectory.prototype, 'open', async () => ({
    database: { levels }
  }))
  const { signal } = new AbortController()
  const options = { data, level: {} as LevelOptions, log: silentLog, signal }
  await runWithDatabase(options, async ({ database }) => {
    for (let step = 0; step < 32; step++) await database.levels?.checkTables(1 / 1024)
    return null
  })
  open.mock.restore()
  return { bytesAtStart: open.mock.calls[0]?.arguments[0] ?? Infinity, passes: sum(passes) }
}

test('a start after one crash verifies the newest tables, and leaves the scrub alone', async (t) => {
  for (const crashes of [0, 1])
    assert.deepEqual(await startAfter(t, crashes), { bytesAtStart: gibi / 2, passes: 1 / 32 })
})

test('after two crashes, the scrub verifies all tables early, and the start does not', async (t) => {
  assert.deepEqual(await startAfter(t, 2), { bytesAtStart: 2 * gibi, passes: 1 + 1 / 32 })
})

test('a node that keeps crashing before the scrub finds the damage verifies all tables at last', async (t) => {
  assert.ok((await startAfter(t, 7)).bytesAtStart >= 2048 * gibi)
})

test('crashes count together however far apart they are, until the scrub has verified all tables', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const data = await mkdtemp(join(tmpdir(), 'anneal-crashes-'))
  t.after(() => rm(data, { recursive: true }))
  const mark = join(data, 'opening')
  const open = t.mock.method(DatabaseDirectory.prototype, 'open', async () => ({
    database: { levels: { checkTables: async () => 0 } },
    onStarted() {}
  }))
  const { signal } = new AbortController()
  const options = { data, level: {} as LevelOptions, log: silentLog, signal }
  /** Serves for a month, and leaves the directory as a crash would. Returns the GiB that the start has verified. */
  const serveAndCrash = async (passes: number) => {
    let left: string | null = null
    await runWithDatabase(options, async ({ database }, _, onServing) => {
      onServing()
      t.mock.timers.tick(30 * 24 * 3_600_000)
      await database.levels?.checkTables(passes)
      left = await readFile(mark, 'utf8').catch(() => null)
      return null
    })
    if (left !== null) await writeFile(mark, left)
    return (open.mock.calls.at(-1)?.arguments[0] ?? 0) / gibi
  }
  const verified = []
  for (const passes of [0.001, 0.001, 0.001, 0.02, 0, 0]) verified.push(await serveAndCrash(passes))
  assert.deepEqual(verified, [0.5, 0.5, 2, 8, 0.5, 2])
})
