import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { SimCluster, type SimClusterOptions } from '../../simulator/world/sim-cluster.ts'

const write = { value: Buffer.from('x'), contentType: 'text/plain', meta: [] }
const later = (cluster: SimCluster, ms: number) => cluster.time.run(cluster.time.nowMs + ms)

/** Starts a cluster and writes one key to every node. */
async function clusterWithData(options: SimClusterOptions): Promise<SimCluster> {
  const cluster = new SimCluster(options)
  assert.ok(await cluster.start())
  const { place } = cluster
  const value = Buffer.from(`of cluster ${place}`)
  await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', { ...write, value, w: 'all' }))
  return cluster
}

async function assertWhole(cluster: SimCluster): Promise<void> {
  const addresses = cluster.nodes.map(({ address }) => address)
  const ids = new Set<string | null>()
  for (const [index, { id }] of cluster.nodes.entries()) {
    const node = cluster.nodeAt(index)
    const members = [...node.cluster.metadata.members.values()]
    assert.deepEqual(members.map(({ peer }) => peer).sort(), addresses.toSorted(), id)
    assert.ok(node.lifecycle.isReady, `${id}: ${node.lifecycle.unreadiness}`)
    const { siblings } = await cluster.settle(node.data.get('b', 'k', { r: 'all' }))
    const values = siblings.map(({ value }) => Buffer.from(value ?? []).toString())
    assert.deepEqual(values, [`of cluster ${cluster.place}`])
    ids.add(node.cluster.id)
  }
  assert.equal(ids.size, 1)
}

describe('an empty node whose seeds name two clusters with data', () => {
  test('joins one of them and leaves the other unchanged', async () => {
    for (let seed = 0; seed < 2; seed++) {
      const first = await clusterWithData({ seed, nodes: 3 })
      const second = await clusterWithData({ seed: `${seed}/2`, nodes: 3, beside: first })
      const clusters = [first, second]
      const seeds = clusters.flatMap(({ nodes }) => nodes.map(({ address }) => address)).join()
      const settings = ['cluster.expectedNodes=0', `seeds=${seeds}`]
      const [, , , lost] = new SimCluster({ seed: 'lost', nodes: 4, beside: second, settings })
        .nodes
      assert.ok(lost)
      void lost.start()
      await later(first, 30_000)
      const { cluster, peers } = lost.node ?? assert.fail()
      assert.equal(cluster.self?.state, 'joining')
      const home = clusters.filter(({ nodes }) => nodes[0]?.node?.cluster.id === cluster.id)
      assert.equal(home.length, 1)
      assert.ok(peers.foreignRefusals.length > 0, 'it reports the other cluster')
      await first.settle(lost.stop())
      for (const one of clusters.filter((other) => other !== home[0])) await assertWhole(one)
    }
  })

  test('links every member of its cluster, although it has linked a namesake first', async () => {
    const first = await clusterWithData({ seed: 1, nodes: 3 })
    const second = await clusterWithData({ seed: 2, nodes: 3, beside: first })
    const [namesake = assert.fail(), , absent = assert.fail()] = first.nodes
    const [member = assert.fail(), fastest = assert.fail(), empty = assert.fail()] = second.nodes
    for (const node of [absent, empty]) await first.settle(node.stop())
    empty.replaceDisk(new Map())
    empty.changeSettings([`seeds=${[namesake, ...second.nodes].map(({ address }) => address)}`])
    // All three answer before the first gossip decides the cluster.
    for (const [index, { host }] of [fastest, namesake, member].entries())
      first.network.setLatency(host, empty.host, { minMs: 100 + index, maxMs: 100 + index })
    void empty.start()
    await later(first, 20_000)
    await assertWhole(second)
  })
})

test('a member that missed the first write does not join another cluster that it meets first', async () => {
  const first = new SimCluster({ seed: 1, nodes: 3 })
  assert.ok(await first.start())
  const second = await clusterWithData({ seed: 2, nodes: 3, beside: first })
  const member = first.nodes[2] ?? assert.fail()
  await first.settle(member.stop())
  const value = Buffer.from('of cluster 0')
  await first.settle(first.nodeAt(0).data.put('b', 'k', { ...write, value, w: 2 }))
  for (const { id } of first.nodes)
    first.network.setLatency(id, member.id, { minMs: 200, maxMs: 200 })
  const seeds = [...second.nodes, ...first.nodes].map(({ address }) => address).join()
  member.changeSettings([`seeds=${seeds}`])
  // Frees the same node id in the second cluster.
  const [, , namesake = assert.fail()] = second.nodes
  await second.settle(namesake.stop())
  void member.start()
  await later(first, 20_000)
  void namesake.start()
  await later(first, 20_000)
  for (const cluster of [first, second]) await assertWhole(cluster)
})

describe('two clusters with data, the same node ids and one secret', () => {
  test('stay two when all nodes of one have those of the other among their seeds', async () => {
    const first = await clusterWithData({ seed: 1, nodes: 3 })
    const second = await clusterWithData({ seed: 2, nodes: 3, beside: first })
    const seeds = [first, second].flatMap(({ nodes }) => nodes.map(({ address }) => address)).join()
    for (const node of second.nodes) {
      await second.settle(node.stop())
      node.changeSettings([`seeds=${seeds}`])
      void node.start()
      await later(second, 5000)
    }
    for (const cluster of [first, second]) await assertWhole(cluster)
  })

  test('stay two when the address of a member has been given to the other one', async () => {
    const first = await clusterWithData({ seed: 1, nodes: 3 })
    const second = await clusterWithData({ seed: 2, nodes: 3, beside: first })
    const [restarted, gone] = first.nodes
    assert.ok(restarted && gone)
    await first.settle(gone.stop())
    first.network.alias(gone.address, second.nodes[1]?.address ?? '')
    await first.settle(restarted.stop())
    void restarted.start()
    const isReady = () => restarted.node?.lifecycle.isReady === true
    assert.ok(await first.time.runUntil(isReady, 10_000), restarted.node?.lifecycle.unreadiness)
    first.network.alias(gone.address, gone.address)
    void gone.start()
    await later(first, 10_000)
    for (const cluster of [first, second]) await assertWhole(cluster)
  })
})

describe('an empty node that a cluster dials', () => {
  test('does not join if its seeds name other nodes', async () => {
    const old = await clusterWithData({ seed: 1, nodes: 3 })
    const fresh = new SimCluster({ seed: 2, nodes: 3, beside: old })
    const [gone, empty] = [old.nodes[2], fresh.nodes[2]]
    assert.ok(gone && empty)
    await old.settle(gone.stop())
    old.network.alias(gone.address, empty.address)
    void empty.start()
    await later(old, 10_000)
    assert.equal(empty.node?.cluster.id, null)
    assert.ok(await fresh.start())
  })

  test('joins if its seeds are members, even if they are empty too', async () => {
    const settings = ['seeds=10.0.0.1:9801,10.0.0.2:9801']
    const cluster = await clusterWithData({ seed: 1, nodes: 3, settings })
    for (const node of cluster.nodes.slice(0, 2)) {
      await cluster.settle(node.stop())
      node.replaceDisk(new Map())
    }
    assert.ok(await cluster.startAfterLoss())
  })
})
