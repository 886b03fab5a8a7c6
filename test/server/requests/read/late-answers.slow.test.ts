import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimCluster } from '../../../sim/world/sim-cluster.ts'

/** Reads a deleted key after n2 and n3 have each resurrected a different sibling. */
async function readResurrected(r: number): Promise<string> {
  const settings = ['repair.intervalMs=2000', 'tombstones.graceMs=1000', 'readRepair.probability=1']
  const cluster = new SimCluster({ seed: 1, nodes: 3, settings, latencyMs: { minMs: 1, maxMs: 1 } })
  assert.ok(await cluster.start())
  const { data, store } = cluster.nodeAt(0)
  const key = data.checkKey('b', 'k')
  for (const text of ['one', 'two']) {
    const put = { value: Buffer.from(text), contentType: 'text/plain', meta: [], w: 'all' } as const
    await cluster.settle(data.put('b', 'k', put))
  }
  const siblings = store.read(key)?.versions ?? []
  assert.equal(siblings.length, 2)
  await cluster.settle(data.delete('b', 'k', { w: 'all' }))
  const isCollected = () => cluster.nodes.every(({ node }) => node?.store.read(key) === null)
  assert.ok(await cluster.time.runUntil(isCollected, 120_000))

  for (const [i, version] of siblings.entries()) {
    const next = { versions: [version], localActor: null }
    cluster.nodeAt(i + 1).store.mutate(key, () => ({ next, result: null }))
  }
  return (await cluster.settle(data.get('b', 'k', { r }))).state
}

test('a read hides different versions that two replicas have resurrected', async () => {
  assert.equal(await readResurrected(3), 'none')
})

test('a read hides a resurrected version that arrives during the peer check of another', async () => {
  assert.equal(await readResurrected(2), 'none')
})
