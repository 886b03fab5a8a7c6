import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimCluster } from '../../../simulator/world/sim-cluster.ts'

test("a replica's slow answers do not raise the delay after which a read asks another", async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8 })
  assert.ok(await cluster.start())
  // Only one link is slow, so no node is.
  cluster.network.setLatency('n1', 'n3', { minMs: 100, maxMs: 110 })
  const { data } = cluster.nodeAt(0)
  await cluster.settle(data.get('b', 'k', { r: 'all' }))
  for (let i = 0; i < 100; i++) {
    const startMs = cluster.time.nowMs
    await cluster.settle(data.get('b', `k${i}`, {}))
    const tookMs = cluster.time.nowMs - startMs
    assert.ok(tookMs < 50, `read ${i} took ${tookMs} ms`)
    await cluster.time.advance(20)
  }
})
