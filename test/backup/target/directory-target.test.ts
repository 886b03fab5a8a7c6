import assert from 'node:assert/strict'
import { readFile, stat, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { DirectoryTarget } from '../../../backup/target/directory-target.ts'
import { temporaryTarget } from '../backed-up-cluster.ts'

test('a directory is created with its parents, and one that cannot be is named', async (t) => {
  const target = new DirectoryTarget(`${temporaryTarget(t)}/a/b`)
  await target.write('packs/one', Buffer.from('abc'))
  assert.deepEqual([...(await target.list('packs'))], [['one', 3]])
  const refusing = new DirectoryTarget('/proc/self/none')
  await assert.rejects(refusing.write('locks/one'), /cannot write \/proc\/self\/none\/locks/)
})

test('files and folders are private, and no write follows a link', async (t) => {
  const root = temporaryTarget(t)
  const target = new DirectoryTarget(join(root, 'new'))
  await target.write('packs/one', Buffer.from('abc'))
  await target.write('damaged/one')
  for (const path of ['', 'packs', 'packs/one', 'damaged/one']) {
    assert.equal((await stat(join(target.name, path))).mode & 0o077, 0, path)
  }
  const victim = join(root, 'victim')
  await writeFile(victim, 'mine')
  for (const path of ['damaged/two', 'packs/two.partial'])
    await symlink(victim, join(target.name, path))
  await target.write('damaged/two')
  await target.write('packs/two', Buffer.from('abc'))
  await symlink(root, join(target.name, 'locks'))
  await assert.rejects(target.remove('locks/victim'), /locks is a symbolic link/)
  assert.equal(await readFile(victim, 'utf8'), 'mine')
})
