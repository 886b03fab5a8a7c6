import assert from 'node:assert/strict'
import fs from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { test } from 'node:test'
import { diskSizeOf } from '../../../storage/leveldb/files/disk-space.ts'

test('blocks are counted in fragments, which are smaller than the blocks of virtiofs', async (t) => {
  const stats = { bavail: 10, blocks: 30, bsize: 1_048_576, frsize: 4096 }
  const statfs = t.mock.method(fs, 'statfs', async () => stats)
  syncBuiltinESMExports()
  t.after(() => {
    statfs.mock.restore()
    syncBuiltinESMExports()
  })
  assert.deepEqual(await diskSizeOf('.'), { freeBytes: 40_960, totalBytes: 122_880 })
})
