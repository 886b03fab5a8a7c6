import assert from 'node:assert/strict'
import { it } from 'node:test'
import { ended } from '../../../repair/tombstones/watermark-vector.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

it('writes survive a false report that their incarnation has ended', async () => {
  const settings = ['repair.intervalMs=1000']
  const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8, settings })
  assert.equal(await cluster.start(), true)
  const { data, store } = cluster.nodeAt(1)
  const report = { member: 'n2', upTo: ended, lower: new Map() }
  const { watermarks } = cluster.nodeAt(0).replica
  watermarks.reports.learn(new Map([[store.dotGenerator.incarnation, report]]))
  await cluster.time.advance(20_000)
  const value = Buffer.from('x')
  await cluster.settle(data.put('b', 'k', { contentType: 'text/plain', meta: [], value }))
  await cluster.time.advance(1000)
  const read = await cluster.settle(cluster.nodeAt(2).data.get('b', 'k', { r: 3 }))
  assert.equal(read.state, 'found')
})
