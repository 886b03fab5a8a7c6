/** The holder's descriptors are read from /proc. */
import assert from 'node:assert/strict'
import { readdirSync, readlinkSync } from 'node:fs'
import { mkdtemp, realpath, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { HeldFiles } from '../../../storage/leveldb/files/held-files.ts'
import { dataFiles, openLevel } from '../../../storage/leveldb/level.ts'

const options = { skip: process.platform !== 'linux' && 'needs /proc', timeout: 60_000 }

async function temporaryFolder(t: TestContext): Promise<string> {
  const folder = await realpath(await mkdtemp(join(tmpdir(), 'anneal-held-')))
  t.after(() => rm(folder, { recursive: true, force: true }))
  return folder
}

/** The names of the files in the folder that this process has open. Linux adds "(deleted)" to a name that is gone. */
function openIn(folder: string): string[] {
  const paths = readdirSync('/proc/self/fd').flatMap((descriptor) => {
    try {
      return readlinkSync(`/proc/self/fd/${descriptor}`)
    } catch {
      return []
    }
  })
  const names = paths.filter((path) => dirname(path) === folder).map((path) => basename(path))
  return [...new Set(names)].filter((name) => /^\d/.test(name)).sort()
}

test(
  'the newest files are held within the limit, and a deleted one is freed',
  options,
  async (t) => {
    const folder = await temporaryFolder(t)
    const create = async (...names: string[]) => {
      for (const name of names) await writeFile(join(folder, name), 'x')
    }
    const untilOpen = async (...names: string[]) => {
      for (let now = openIn(folder); !isDeepStrictEqual(now, names); now = openIn(folder)) {
        assert.ok(now.length <= 3, `${now}`)
        await sleep(1, null, { signal: t.signal })
      }
    }
    await create('8.ldb', '9.log', '1.dbtmp')
    const held = new HeldFiles(folder, 3, 1)
    await untilOpen('8.ldb', '9.log')
    await create('10.ldb', '11.ldb')
    await untilOpen('10.ldb', '11.ldb', '9.log')
    await rm(join(folder, '10.ldb'))
    await untilOpen('11.ldb', '8.ldb', '9.log')
    await held.close()
    assert.deepEqual(openIn(folder), [])
  }
)

test(
  'a database holds its tables and logs through a compaction, until it closes',
  options,
  async (t) => {
    const folder = await temporaryFolder(t)
    const sizes = { cacheBytes: 0, writeBufferBytes: 2 ** 16, tableBytes: 0, maxOpenTables: 64 }
    const database = await openLevel(folder, { ...sizes, maxHeldFiles: 100 })
    const untilAllHeld = async () => {
      while (!isDeepStrictEqual(openIn(folder), await dataFiles(folder)))
        await sleep(1, null, { signal: t.signal })
      return dataFiles(folder)
    }
    for (let i = 0; i < 40; i++)
      await database.batch([
        { type: 'put', key: Buffer.of(9, i % 7), value: Buffer.alloc(2 ** 14) }
      ])
    const before = await untilAllHeld()
    await database.levels?.compact({ from: Buffer.of(1), to: Buffer.of(255) }, Infinity)
    assert.notDeepEqual(await untilAllHeld(), before)
    await database.close()
    assert.deepEqual(openIn(folder), [])
  }
)
