import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimCluster } from '../../sim/sim-cluster.ts'

const write = { value: Buffer.from('x'), contentType: 'text/plain', meta: [], w: 'all' } as const
const later = (cluster: SimCluster, ms: number) => cluster.time.run(cluster.time.nowMs + ms)

async function clusterWithData(): Promise<SimCluster> {
  const cluster = new SimCluster({ seed: 1, nodes: 3 })
  assert.ok(await cluster.start())
  await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', write))
  return cluster
}

/** Nodes at other addresses whose disks are copies of those of the cluster. */
function copyOf(cluster: SimCluster, settings: readonly string[] = []): SimCluster {
  const copy = new SimCluster({ seed: 'copy', nodes: 3, beside: cluster, settings })
  for (const [index, { disk }] of cluster.nodes.entries())
    copy.nodes[index]?.replaceDisk(disk.copy())
  return copy
}

function assertMembers(cluster: SimCluster, addresses = cluster): void {
  const expected = addresses.nodes.map(({ address }) => address)
  for (const { id, node } of cluster.nodes) {
    const members = [...(node?.cluster.metadata.members.values() ?? [])]
    assert.deepEqual(members.map(({ peer }) => peer).sort(), expected.toSorted(), id)
    assert.ok(node?.isReady, `${id}: ${node?.unreadiness}`)
  }
}

test('a copy of one node does not take its place while it is down, and serves what it holds', async () => {
  const cluster = await clusterWithData()
  const seeds = cluster.nodes.map(({ address }) => address).join()
  const [, , copy] = copyOf(cluster, [`seeds=${seeds}`]).nodes
  const [, , original] = cluster.nodes
  assert.ok(copy && original)
  original.crash()
  void copy.start()
  await later(cluster, 20_000)
  assert.ok(copy.node?.isReady, copy.node?.unreadiness)
  assert.equal((await cluster.settle(copy.node.data.get('b', 'k', { r: 1 }))).state, 'found')
  assert.equal(cluster.nodeAt(0).cluster.member('n3')?.peer, original.address)
  assert.ok(cluster.nodeAt(0).peers.strangers.length > 0)
  void original.start()
  await later(cluster, 20_000)
  assertMembers(cluster)
})

test('copies of all nodes are a cluster of their own', async () => {
  const cluster = await clusterWithData()
  const copy = copyOf(cluster)
  assert.ok(await copy.start())
  await later(copy, 10_000)
  for (const one of [cluster, copy]) assertMembers(one)
  const [first, second] = [cluster, copy].map((one) => one.nodeAt(0).cluster.identity.ids)
  assert.notDeepEqual(first, second)
})

test('a node whose directory was copied to its new place comes back once it is told so', async () => {
  const cluster = await clusterWithData()
  const [, , original] = cluster.nodes
  assert.ok(original)
  await cluster.settle(original.stop())
  const seeds = cluster.nodes.map(({ address }) => address).join()
  const [, , moved] = copyOf(cluster, [`seeds=${seeds}`]).nodes
  assert.ok(moved)
  // At first it is taken for a copy, and started again with what its log says.
  void moved.start()
  await later(cluster, 10_000)
  await cluster.settle(moved.stop())
  moved.changeSettings([`node.movedFrom=${original.address}`])
  void moved.start()
  await later(cluster, 20_000)
  assert.equal(cluster.nodeAt(0).peers.isUp('n3'), true)
  assert.equal(cluster.nodeAt(0).cluster.member('n3')?.peer, moved.address)
})
