import assert from 'node:assert/strict'
import { test } from 'node:test'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

/** Starts a cluster with one copy on each node. The lines between its regions become slow only after the start. */
async function spanRegions(regions: readonly string[], oneWayMs: number): Promise<SimCluster> {
  const copies = [...Map.groupBy(regions, String)].map(([name, { length }]) => `${name}=${length}`)
  const settings = [`replication.regions=${copies}`]
  const cluster = new SimCluster({ seed: 1, nodes: regions.length, regions, settings })
  assert.ok(await cluster.start())
  await cluster.settle(changeBucket(cluster.nodeAt(0), 'c', { type: 'consistent' }))
  for (const a of cluster.nodes) {
    for (const b of cluster.nodes.filter(({ region }) => region !== a.region))
      cluster.network.setLatency(a.id, b.id, { minMs: 0.9 * oneWayMs, maxMs: 1.1 * oneWayMs })
  }
  return cluster
}

/** Increments keys through all nodes, and returns every node that any of them has called slow meanwhile. */
async function slowNodesUnderLoad(cluster: SimCluster, seconds: number): Promise<string[]> {
  const slow = new Set<string>()
  const answers: Promise<unknown>[] = []
  for (let i = 0; i < 4 * seconds; i++) {
    const { data } = cluster.nodeAt(i % cluster.nodes.length)
    answers.push(data.increment('c', `k${i % 20}`, { by: 1n, timeoutMs: 10_000 }))
    await cluster.time.advance(250)
    for (const { node } of cluster.nodes)
      for (const id of node?.health.slowNodes ?? []) slow.add(id)
  }
  await cluster.settle(Promise.all(answers))
  return [...slow]
}

for (const regions of [
  ['eu', 'us', 'asia'],
  ['eu', 'eu', 'us'],
  ['eu', 'eu', 'eu', 'us']
]) {
  test(`a cluster in the regions ${regions.join(', ')} calls no node slow`, async () => {
    assert.deepEqual(await slowNodesUnderLoad(await spanRegions(regions, 150), 60), [])
  })
}

test('the only node of a region is slow if its round trips are far above the usual ones', async () => {
  const cluster = await spanRegions(['eu', 'us', 'asia'], 30)
  await slowNodesUnderLoad(cluster, 40)
  for (const id of ['n1', 'n2']) cluster.network.setLatency('n3', id, { minMs: 300, maxMs: 310 })
  assert.deepEqual(await slowNodesUnderLoad(cluster, 8), ['n3'])
})
