import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

test('a node that cannot be reached is down, even while its own messages arrive', async () => {
  for (const seed of [1, 2, 3, 4]) {
    const cluster = new SimCluster({ seed, nodes: 3 })
    assert.ok(await cluster.start())
    cluster.network.cutOneWay('n1', 'n2')
    await cluster.time.run(cluster.time.nowMs + 5000)
    assert.equal(cluster.nodeAt(0).peers.isUp('n2'), false, `seed ${seed}`)
    assert.ok(cluster.nodeAt(0).peers.isUp('n3'))
    cluster.network.healAll()
    assert.ok(await cluster.untilReady(10_000))
  }
})
