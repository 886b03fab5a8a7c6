import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimCluster } from '../../../simulator/world/sim-cluster.ts'

const body = { value: Buffer.from('x'), contentType: 'text/plain', meta: [], w: 'all' } as const

test('the reads of cached keys in one tick all ask the same peer', async () => {
  const settings = ['repair.enabled=false', 'readRepair.mode=off']
  const cluster = new SimCluster({ seed: 1, nodes: 3, settings })
  assert.ok(await cluster.start())
  const { data, peers } = cluster.nodeAt(0)
  const keys = Array.from({ length: 32 }, (_, i) => `key-${i}`)
  await cluster.settle(Promise.all(keys.map((key) => data.put('b', key, body))))

  await cluster.settle(Promise.all(keys.map((key) => data.get('b', key, { r: 'quorum' }))))

  const readsByPeer = [...peers.traffic.byPeer.values()].map(
    ({ byCause }) => byCause.get('read')?.requests ?? 0
  )
  assert.equal(Math.max(...readsByPeer), keys.length)
})
