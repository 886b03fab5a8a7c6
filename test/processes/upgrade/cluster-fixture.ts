/** The cluster in the fixture of a release: three nodes with the stored forms that a single node never has. */

import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { AnnealClient } from '../../../client/index.ts'
import { ClusterProcess } from '../harness/cluster-process.ts'
import type { ServerProcess } from '../harness/server-process.ts'
import { assertContent, clientOf, runBackup, valuesOf, writeContent } from './fixture.ts'

const hinted = { small: 'n3 has missed this', large: 'n3 has missed a large value. '.repeat(9000) }
const pairs = Array.from({ length: 16 }, (_, i) => [`${i}-a`, `${i}-b`] as const)

/** Plans the nodes for `folder/cluster`. Their directories name their peer addresses, so those never change. */
export function clusterIn(folder: string): Promise<ClusterProcess> {
  const at = (port: number) => `127.0.0.1:${port}`
  return ClusterProcess.plan({
    directory: join(folder, 'cluster'),
    needsTokens: true,
    addressesOf: (place) => ({
      http: at(11_700 + place),
      peer: at(11_710 + place),
      redis: at(11_720 + place)
    })
  })
}

/** Fills the cluster, and leaves its nodes stopped. It creates the backup targets `first` and `second` in `folder`. */
export async function writeCluster(cluster: ClusterProcess, folder: string): Promise<void> {
  const [n1, n3] = [cluster.node(1), cluster.node(3)]
  await cluster.startAll()
  await writeContent(n1)
  await interruptRestore(n1, folder)
  assert.equal(await n3.end('SIGTERM'), 0)
  await cluster.settled()
  const client = clientOf(n1)
  for (const [key, value] of Object.entries(hinted)) await client.put('hinted', key, value)
  await client.setBucket('pairs', { type: 'consistent' })
  do {
    await crashDuringAtomicWrites(cluster)
    await startAlone(n1)
  } while ((await lockedKeys(client)).length === 0)
  assert.equal(await n1.end('SIGTERM'), 0)
}

/** Leaves the record of an unfinished restore of documents into the bucket `restored`. */
async function interruptRestore(node: ServerProcess, folder: string): Promise<void> {
  const client = clientOf(node)
  await client.setBucket('counters', { type: 'crdt' })
  for (let i = 0; i < 200; i++)
    await client.patch('counters', `${i}`, [{ op: 'increment', path: '/n', by: 1 }])
  for (const target of ['first', 'second']) await runBackup(node, 'create', join(folder, target))
  const { id } = await client.startBackupJob('restore', {
    target: join(folder, 'first'),
    bucket: 'counters',
    into: 'restored',
    maxBytesPerSecond: 65_536
  })
  await node.until('restoring', async () => (await client.backupJob(id)).restored > 0)
  await client.cancelBackupJob(id)
  await node.until('cancelled', async () => (await client.backupJob(id)).state === 'cancelled')
}

/** Kills n1 and n2 while each pair of keys gets one number after the other. */
async function crashDuringAtomicWrites(cluster: ClusterProcess): Promise<void> {
  const [n1, n2] = [cluster.node(1), cluster.node(2)]
  if (!n2.isRunning) await n2.start()
  await cluster.settled()
  const bucket = clientOf(n1).consistentBucket<number>('pairs')
  const stopped = new AbortController()
  let commits = 0
  const writers = pairs.map(async ([a, b]) => {
    for (let n = 0; ; n++, commits++)
      await bucket.atomic().put(a, n).put(b, n).commit({ signal: stopped.signal })
  })
  const ended = Promise.allSettled(writers)
  await n1.until('writing', async () => commits > 4 * pairs.length)
  await cluster.killAll()
  stopped.abort()
  await ended
}

/** Starts one node. Without a majority, it can neither resolve a lock nor pass a hint on. */
async function startAlone(node: ServerProcess): Promise<void> {
  node.spawn()
  await node.until('serving', () =>
    clientOf(node)
      .hints()
      .then(Boolean, () => false)
  )
}

async function lockedKeys(client: AnnealClient): Promise<string[]> {
  const locked: string[] = []
  for (const key of pairs.flat()) {
    const { replicas } = await client.key('pairs', key, { local: true })
    if (replicas.some(({ versions }) => versions.some(({ intent }) => intent))) locked.push(key)
  }
  return locked
}

/** Starts the nodes, and checks all that `writeCluster` has left. */
export async function assertCluster(cluster: ClusterProcess, folder: string): Promise<void> {
  const [n1, n3] = [cluster.node(1), cluster.node(3)]
  const client = clientOf(n1)
  await startAlone(n1)
  assert.notDeepEqual(await lockedKeys(client), [])
  const [hints] = await client.hints()
  assert.ok(hints?.target === 'n3' && hints.bytes > hinted.large.length, JSON.stringify(hints))

  await cluster.startAll()
  for (const [a, b] of pairs)
    assert.deepEqual(await valuesOf(client, 'pairs', a), await valuesOf(client, 'pairs', b))
  assert.deepEqual(await lockedKeys(client), [])
  await n1.until('without hints', async () => (await client.hints()).length === 0)
  for (const [key, value] of Object.entries(hinted)) {
    const read = await clientOf(n3).get('hinted', key, { r: 'all' })
    assert.equal(read.kind === 'value' && read.text(), value)
  }
  await assertContent(n3)

  // The record of the unfinished restore forbids another backup while a member is down.
  assert.equal(await n3.end('SIGTERM'), 0)
  await cluster.settled()
  const other = ['--bucket', 'counters', '--into', 'restored', '--yes']
  await assert.rejects(
    runBackup(n1, 'restore', join(folder, 'second'), ...other),
    /into bucket "restored" was interrupted/
  )
}
