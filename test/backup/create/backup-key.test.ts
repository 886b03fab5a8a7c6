import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { test } from 'node:test'
import { checkNewBackupKey } from '../../../backup/create/new-backup-key.ts'
import type { CreateBackupRequest } from '../../../backup/jobs.ts'
import { OperatedCluster } from '../../server/membership/operated-cluster.ts'
import { create, filesIn, finish, temporaryTarget } from '../backed-up-cluster.ts'

const key = 'k'.repeat(32)

async function refusalOf(cluster: OperatedCluster, node: string, request: CreateBackupRequest) {
  const { state, reason } = await finish(cluster, cluster.node(node).backup.jobs.create(request))
  assert.equal(state, 'failed')
  return reason ?? ''
}

test('no node writes a plain backup unasked once one has a key, even before its first backup', async (t) => {
  const cluster = await OperatedCluster.start({ keys: 1 })
  const [earlier, target] = [temporaryTarget(t), temporaryTarget(t)]
  await create(cluster, { target: earlier }, 'n2')
  await cluster.kill('n1')
  cluster.host('n1').changeSettings([`backup.key=${key}`])
  await cluster.startNodes('n1')
  await cluster.sim.time.advance(3000)
  await cluster.kill('n1')
  for (const request of [{ target }, { target, startAfresh: true }, { target: earlier }])
    assert.match(await refusalOf(cluster, 'n2', request), /this cluster encrypts its backups/)
  assert.deepEqual(await filesIn(target, 'packs'), [])
  await create(cluster, { target: temporaryTarget(t), key }, 'n2')
  await create(cluster, { target, unencrypted: true }, 'n2')
  await create(cluster, { target }, 'n3')
})

test('a cluster that has encrypted a backup starts no plain target unasked', async (t) => {
  const cluster = await OperatedCluster.start({
    keys: 1,
    settingsOf: { n1: [`backup.key=${key}`] }
  })
  await cluster.sim.time.advance(3000)
  assert.match(await refusalOf(cluster, 'n2', { target: temporaryTarget(t) }), /encrypts/)

  const other = await OperatedCluster.start({ keys: 1 })
  const plain = temporaryTarget(t)
  await create(other, { target: plain })
  await create(other, { target: temporaryTarget(t), key })
  assert.match(await refusalOf(other, 'n2', { target: temporaryTarget(t) }), /encrypts/)
  await create(other, { target: plain })
})

const names = [
  '/etc/anneal/backup-encryption.key',
  '/run/secrets/annealbackupencryptionkey',
  'secrets/production/backup-encryption-key',
  '~/keys/anneal/production/backup_key',
  'file:///etc/anneal/production/backup',
  'the-key-of-the-production-backups.txt',
  'C:\\Users\\Ada\\Documents\\Anneal\\Backup',
  '$CREDENTIALS_DIRECTORY/backup-encryption',
  ...['$', '${', '$(cat ', '{{ ', '<', '%', ''].map(
    (start, at) =>
      `${start}PRODUCTION_BACKUP_ENCRYPTION_KEY${['', '}', ')', ' }}', '>', '%', ''][at]}`
  )
]

test('a path or a variable is no key for a new backup, and a random text is one', () => {
  for (const name of names) assert.throws(() => checkNewBackupKey(name), /looks like a path/, name)
  for (let i = 0; i < 5000; i++) {
    const bytes = createHash('sha384').update(`${i}`).digest()
    for (const encoding of ['base64', 'base64url', 'hex'] as const)
      for (const length of [32, 48]) checkNewBackupKey(bytes.toString(encoding, 0, length))
  }
})

test('a path is refused as the key of a new backup, but not as the key for reading', async (t) => {
  const [cluster, target] = [await OperatedCluster.start({ keys: 1 }), temporaryTarget(t)]
  const [path = ''] = names
  assert.match(await refusalOf(cluster, 'n1', { target, key: path }), /looks like a path/)
  assert.deepEqual(await filesIn(target, 'manifests'), [])
  // The key is checked as a path only when a backup is made, so this one gets as far as the target.
  await create(cluster, { target, key })
  const { reason } = await finish(
    cluster,
    cluster.node('n1').backup.jobs.verify({ target, key: path })
  )
  assert.doesNotMatch(reason ?? '', /looks like a path/)
})
