/**
 * `node test/processes/upgrade/make-fixture.ts`: saves data directories and backups of the present version.
 * Run it once for each release, when its stored forms are final.
 */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { cp, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { version } from '../../../deploy/release/manifest.ts'
import { clusterIn, writeCluster } from './cluster-fixture.ts'
import { assertContent, clientOf, fixtures, nodeIn, runBackup, writeContent } from './fixture.ts'
import { writeValueFiles } from './value-files-fixture.ts'

const archive = join(fixtures, `${version}.tar.gz`)
assert.ok(!existsSync(archive), `${archive} exists, and the fixture of a release must not change`)

const folder = await mkdtemp(join(tmpdir(), 'anneal-fixture-'))
const saved = join(folder, 'saved')
const node = await nodeIn(folder)
const cluster = await clusterIn(saved)
await mkdir(join(saved, 'value-files'), { recursive: true })
const mover = await nodeIn(join(saved, 'value-files'))
try {
  await writeValueFiles(mover)
  await writeCluster(cluster, saved)
  await rm(join(saved, 'first'), { recursive: true })

  await node.start()
  await writeContent(node)
  // The restart moves the content into a table of LevelDB. The token then stays in the write-ahead log.
  assert.equal(await node.end('SIGTERM'), 0)
  await node.start()
  const { token } = await clientOf(node).createToken('reader', { role: 'read', buckets: ['lww'] })
  assert.equal(await node.end('SIGTERM'), 0)
  // The copy comes before the backups, because a node remembers their paths.
  await cp(node.settings.data, join(saved, 'data'), { recursive: true })
  await writeFile(join(saved, 'token'), token)

  await node.start()
  await assertContent(node)
  const keyFile = join(saved, 'backup.key')
  await writeFile(keyFile, randomBytes(32).toString('hex'))
  await runBackup(node, 'create', join(saved, 'backup'))
  await runBackup(node, 'create', join(saved, 'encrypted-backup'), '--key-file', keyFile)
  // LevelDB's files named LOG hold only messages.
  execFileSync('tar', ['-czf', archive, '--exclude=LOG*', '--numeric-owner', '-C', saved, '.'])
  console.log(`saved ${archive}`)
} finally {
  await Promise.all([node.end('SIGKILL'), mover.end('SIGKILL'), cluster.killAll()])
  await rm(folder, { recursive: true })
}
