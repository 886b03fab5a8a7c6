import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { DiskFiles } from '../../../storage/leveldb/files/disk-files.ts'
import { temporaryTarget } from '../../backup/backed-up-cluster.ts'

const options = { cacheBytes: 0, writeBufferBytes: 65_536, tableBytes: 65_536, maxOpenTables: 10 }

test('a new value file does not bring back a data directory that was removed', async (t) => {
  const data = join(temporaryTarget(t), 'data')
  const database = join(data, 'db')
  await mkdir(database, { recursive: true })
  const files = new DiskFiles(database, options)
  for (const number of [1, 2]) await (await files.create(number)).close()
  assert.deepEqual([...(await files.list()).keys()], [1, 2])

  await rm(data, { recursive: true })
  await assert.rejects(
    files.create(3).then((file) => file.close()),
    { code: 'ENOENT' }
  )
  assert.equal(existsSync(data), false)
})
