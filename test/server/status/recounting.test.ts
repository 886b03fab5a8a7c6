import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

test('a node that recounts its rows shows no number of keys and no difference', async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 3, settings: ['repair.enabled=false'] })
  assert.ok(await cluster.start())
  const { data, trees, overview } = cluster.nodeAt(0)
  const put = { contentType: 'text/plain', meta: [], value: Buffer.from('x'), w: 'all' } as const
  await cluster.settle(data.put('b', 'k', put))
  // This is the tree after a crash: its checkpoint lacks the row, and the leaf waits for its recount.
  const key = data.checkKey('b', 'k')
  const { partition, leaf } = trees.leafOf(key)
  trees.of(partition).change(leaf, new Uint8Array(16), null)
  trees.of(partition).distrusted.add(leaf)
  const { nodes, replicas } = (await cluster.settle(overview.collect())).overview
  assert.equal(replicas.differing, 0)
  assert.deepEqual(
    nodes.map(({ keys }) => keys),
    [null, 1, 1]
  )
})

test('a node shows no number of keys while its counts are in doubt', async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 3, settings: ['repair.enabled=false'] })
  assert.ok(await cluster.start())
  const { counts, overview } = cluster.nodeAt(0)
  counts.doubt(0)
  const { nodes } = (await cluster.settle(overview.collect())).overview
  assert.deepEqual(
    nodes.map(({ keys }) => keys),
    [null, 0, 0]
  )
})
