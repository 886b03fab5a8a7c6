import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

const write = { value: Buffer.from('x'), contentType: 'text/plain', meta: [] }
const toAll = { ...write, w: 'all', timeoutMs: 1000 } as const

test('links to a vanished machine are replaced when its node returns elsewhere', async () => {
  for (const seed of [1, 2, 3, 4]) {
    const cluster = new SimCluster({ seed, nodes: 3 })
    assert.ok(await cluster.start())
    const [, , lost] = cluster.nodes
    assert.ok(lost)
    cluster.network.vanish(lost.id)
    lost.crash()
    void lost.start()
    assert.ok(await cluster.untilReady(60_000))
    for (const index of [0, 1]) {
      await cluster.settle(cluster.nodeAt(index).data.put('b', 'key', toAll))
    }
  }
})
