import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DirectoryTarget } from '../../../backup/target/directory.ts'
import { temporaryTarget } from '../backed-up-cluster.ts'

test('a directory is created with its parents, and one that cannot be is named', async (t) => {
  const target = new DirectoryTarget(`${temporaryTarget(t)}/a/b`)
  await target.write('packs/one', Buffer.from('abc'))
  assert.deepEqual([...(await target.list('packs'))], [['one', 3]])
  const refusing = new DirectoryTarget('/proc/self/none')
  await assert.rejects(refusing.write('locks/one'), /cannot write \/proc\/self\/none\/locks/)
})
