import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { checkFiles } from '../../../storage/leveldb/files/check-files.ts'
import { dataFiles, openFiles } from '../../../storage/leveldb/level.ts'
import { temporaryLevel } from '../temporary-level.ts'

test('a start verifies the table that was written last, although older ones lie deeper', async (t) => {
  const { database, directory } = await temporaryLevel(t)
  await database.close()
  const sizes = { cacheBytes: 0, writeBufferBytes: 2 ** 20, tableBytes: 0, maxOpenTables: 64 }
  // Each opening writes the log as a table of level 0, and the manifest anew, level by level.
  for (const hasRow of [true, false, false]) {
    const level = await openFiles(directory, sizes)
    if (hasRow) await level.put(Buffer.from('key'), randomBytes(4096))
    await level.close()
  }
  const tables = (await dataFiles(directory)).filter((name) => name.endsWith('.ldb'))
  const newest = tables.at(-1) ?? assert.fail()
  const bytes = await readFile(join(directory, newest))
  await writeFile(join(directory, newest), bytes.fill(0, 100, 200))
  await assert.rejects(checkFiles(directory, 1), RegExp(newest))
})
