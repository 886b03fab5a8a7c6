/** A failure here means that users cannot upgrade. Change the code, and never the fixture. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import type { AnnealClient } from '../../../client/index.ts'
import { assertCluster, clusterIn } from './cluster-fixture.ts'
import { assertContent, clientOf, fixtures, nodeIn, runBackup, valuesOf } from './fixture.ts'
import { assertValueFiles } from './value-files-fixture.ts'

/** Unpacks some parts of a fixture, and starts a node beside them. */
async function startWith(t: TestContext, archive: string, ...parts: string[]) {
  const folder = await mkdtemp(join(tmpdir(), 'anneal-fixture-'))
  const node = await nodeIn(folder)
  t.after(async () => {
    await node.end('SIGKILL')
    await rm(folder, { recursive: true })
  })
  const paths = parts.map((part) => `./${part}`)
  execFileSync('tar', ['-xzmf', join(fixtures, archive), '-C', folder, ...paths])
  await node.start()
  return { folder, node }
}

async function assertWritable(client: AnnealClient): Promise<void> {
  for (const bucket of ['siblings', 'lww']) {
    const { context } = await client.get(bucket, 'twice')
    await client.put(bucket, 'twice', '3', { context })
    assert.deepEqual(await valuesOf(client, bucket, 'twice'), ['3'])
  }
  assert.equal((await client.increment('consistent', 'twice')).value, 3n)
  const { document } = await client.patch('crdt', 'cart', [
    { op: 'increment', path: '/items/milk', by: 1 }
  ])
  assert.deepEqual(document?.['items'], { milk: 3 })
}

for (const archive of await readdir(fixtures)) {
  test(`a node opens the data directory in ${archive}`, async (t) => {
    const { folder, node } = await startWith(t, archive, 'data', 'token')
    await assertContent(node)
    const reader = clientOf(node, await readFile(join(folder, 'token'), 'utf8'))
    assert.deepEqual(await valuesOf(reader, 'lww', 'café'), ['tea'])
    await assert.rejects(reader.get('siblings', 'café'), { code: 'forbidden' })
    await assert.rejects(reader.put('lww', 'café', 'coffee'), { code: 'forbidden' })
    await assertWritable(clientOf(node))
  })

  const paths = String(execFileSync('tar', ['-tzf', join(fixtures, archive)]))
  if (paths.includes('./value-files/')) {
    test(`a node opens the dead records and the interrupted move in ${archive}`, async (t) => {
      const folder = await mkdtemp(join(tmpdir(), 'anneal-fixture-'))
      execFileSync('tar', ['-xzmf', join(fixtures, archive), '-C', folder, './value-files'])
      const node = await nodeIn(join(folder, 'value-files'))
      t.after(async () => {
        await node.end('SIGKILL')
        await rm(folder, { recursive: true })
      })
      await assertValueFiles(node)
    })
  }

  if (paths.includes('./cluster/')) {
    test(`three nodes open the hints, the locks and the record of a restore in ${archive}`, async (t) => {
      const folder = await mkdtemp(join(tmpdir(), 'anneal-fixture-'))
      execFileSync('tar', ['-xzmf', join(fixtures, archive), '-C', folder])
      const cluster = await clusterIn(folder)
      t.after(async () => {
        await cluster.stop()
        await rm(folder, { recursive: true })
      })
      await assertCluster(cluster, folder)
    })
  }

  for (const backup of ['backup', 'encrypted-backup']) {
    test(`a new cluster restores ${backup}/ in ${archive}`, async (t) => {
      const { folder, node } = await startWith(t, archive, backup, 'backup.key')
      const key = backup === 'backup' ? [] : ['--key-file', join(folder, 'backup.key')]
      // Release 0.5.0 did not record whether atomic writes ran during a backup.
      const consent = archive.includes('0.5.0') ? ['--allow-torn'] : []
      await runBackup(node, 'restore', join(folder, backup), ...key, ...consent)
      await assertContent(node)
      await assertWritable(clientOf(node))
    })
  }
}
