import assert from 'node:assert/strict'
import { test } from 'node:test'
import { vectorEntriesMax } from '../../../core/limits.ts'
import { ended } from '../../../repair/tombstones/watermark-vector.ts'
import { keyOf, newRow } from '../../storage/open-store.ts'
import { RestartedCluster } from './restarted-cluster.ts'

test('10,000 incarnations that write keep reports small', async (t) => {
  const cluster = await RestartedCluster.open()
  await cluster.restart(50, { write: true })
  // A renewal leaves the same trace as a restart, and is a hundred times faster.
  for (let i = 0; i < 10_000; i++) {
    const { dotGenerator } = cluster.nodeAt(2).store
    if (i % 100 === 0) await cluster.put(`renewal ${i}`)
    else dotGenerator.generateDot(keyOf('unused'), newRow)
    dotGenerator.renew()
    if (i % 20 === 0) await cluster.settle(cluster.nodeAt(2).repair.reports.refresh())
    if (i % 500 === 0) await cluster.restart(1, { write: false })
  }
  await cluster.time.advance(20_000)
  t.diagnostic(`${cluster.entries} entries, ${cluster.storedBytes} bytes`)
  assert.ok(cluster.entries < 45)
  assert.ok(cluster.storedBytes < 10_000 * 12)
  for (const key of ['0', 'renewal 100', 'renewal 9900']) await cluster.deleteAndCollect(key)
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
  await cluster.time.advance(20_000)
  await cluster.restart(2, { write: true })
  assert.ok(cluster.entries < 30, `${cluster.entries} entries`)
  assert.ok(cluster.storedBytes < ids.length * 9, `${cluster.storedBytes} bytes`)
  cluster.last.crash()
  cluster.last.replaceDisk(new Map())
  await cluster.restart(1, { write: false })
  assert.equal(cluster.nodeAt(2).replica.watermarks.reports.upTo('00060000'), ended)
  await cluster.deleteAndCollect('0')
})
