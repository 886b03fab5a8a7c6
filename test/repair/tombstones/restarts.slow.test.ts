import assert from 'node:assert/strict'
import { test } from 'node:test'
import { vectorEntriesMax } from '../../../core/limits.ts'
import { ended } from '../../../repair/tombstones/watermark-vector.ts'
import { RestartedCluster } from './restarted-cluster.ts'

test('2,000 restarts with a write each keep reports small', async () => {
  const cluster = await RestartedCluster.open()
  await cluster.restart(2000, { write: true })
  assert.ok(cluster.entries < 45, `${cluster.entries} entries`)
  assert.ok(cluster.storedBytes < 2000 * 12, `${cluster.storedBytes} bytes`)
  for (const key of ['0', '1000', '1999']) await cluster.deleteAndCollect(key)
})

test('a full table of an earlier release shrinks, and tombstones are collected beyond it', async () => {
  const cluster = await RestartedCluster.open()
  const report = { member: 'n3', upTo: ended, lower: new Map() }
  const ids = Array.from({ length: vectorEntriesMax }, (_, i) => String(i).padStart(8, '0'))
  const table = new Map(ids.map((id) => [id, report]))
  for (const index of [0, 1, 2]) {
    const { watermarks } = cluster.nodeAt(index).replica
    for (const { id } of cluster.nodes) watermarks.noteProof([0, 1], id, table)
  }
  await cluster.restart(20, { write: true })
  assert.ok(cluster.entries < 30, `${cluster.entries} entries`)
  assert.ok(cluster.storedBytes < ids.length * 9, `${cluster.storedBytes} bytes`)
  cluster.last.crash()
  cluster.last.replaceDisk(new Map())
  await cluster.restart(1, { write: false })
  assert.equal(cluster.nodeAt(2).replica.watermarks.reports.upTo('00060000'), ended)
  await cluster.deleteAndCollect('0')
})
