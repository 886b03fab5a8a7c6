import assert from 'node:assert/strict'
import { test } from 'node:test'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { SimCluster } from './sim-cluster.ts'

// The check for resurrected values knows collected tombstones only from this report, and passes silently without it.
test('the disk reports a tombstone that is collected', async () => {
  const settings = ['replication.n=1', 'tombstones.graceMs=0', 'repair.intervalMs=1000']
  const cluster = new SimCluster({ seed: 1, nodes: 1, settings })
  assert.ok(await cluster.start())
  const gone: [string, Buffer | undefined][] = []
  for (const { disk } of cluster.nodes) {
    disk.onTombstoneGone = (rowId, _, after) => gone.push([rowId, after])
  }
  const { data } = cluster.nodeAt(0)
  const value = { value: Buffer.from('x'), contentType: 'text/plain', meta: [] }
  const { context } = await cluster.settle(data.put('b', 'k', value))
  await cluster.settle(data.delete('b', 'k', { context }))
  await cluster.time.runUntil(() => gone.length > 0, 60_000)
  assert.deepEqual(gone, [[keyOf(Buffer.from('b'), Buffer.from('k')).id, undefined]])
})
