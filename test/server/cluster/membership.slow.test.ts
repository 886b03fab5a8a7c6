import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Member } from '../../../ring/member.ts'
import type { ClusterState } from '../../../server/cluster/cluster-state.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import { SimCluster, type SimClusterOptions } from '../../simulator/world/sim-cluster.ts'

const write = { value: Buffer.from('x'), contentType: 'text/plain', meta: [] }

/** Starts the first three nodes as a cluster without data. */
async function threeMembers(options: SimClusterOptions): Promise<SimCluster> {
  const cluster = new SimCluster(options)
  const first = cluster.nodes.slice(0, 3)
  for (const node of first) void node.start()
  const isWhole = () =>
    first.every(({ node }) => node?.lifecycle.isReady && node.cluster.others.length === 2)
  assert.ok(await cluster.time.runUntil(isWhole, 60_000))
  return cluster
}

/** Merges the member as if it had arrived by gossip. */
function hearOf(cluster: ClusterState, member: Member): void {
  const { metadata } = cluster
  cluster.merge({ ...metadata, members: new Map(metadata.members).set(member.id, member) })
}

test('a joining node does not enter the ring by losing its disk', async () => {
  const cluster = await threeMembers({ seed: 1, nodes: 4, expectedNodes: 3 })
  await cluster.settle(cluster.nodeAt(0).data.put('b', 'key', write))
  const waiting = cluster.nodes[3] ?? assert.fail()
  void waiting.start()
  await cluster.time.run(cluster.time.nowMs + 10_000)
  waiting.crash()
  waiting.replaceDisk(new Map())
  for (const id of ['n1', 'n2', 'n3']) cluster.network.cut(id, waiting.id)
  void waiting.start()
  await cluster.time.run(cluster.time.nowMs + 4000)
  assert.deepEqual(waiting.node?.cluster.ring.memberIds, [])
  cluster.network.healAll()
  await cluster.time.run(cluster.time.nowMs + 15_000)
  for (const { node } of cluster.nodes) {
    assert.deepEqual(node?.cluster.ring.memberIds, ['n1', 'n2', 'n3'], node?.id)
    assert.equal(node?.cluster.member('n4')?.state, 'joining')
  }
})

test('a change of a bucket that was confirmed is on the disks of a majority', async () => {
  const lww = { type: 'lww', ttlSeconds: null, r: null, w: null } as const
  const latencyMs = { minMs: 0.1, maxMs: 0.5 }
  for (let seed = 0; seed < 12; seed++) {
    const cluster = new SimCluster({ seed, nodes: 3, latencyMs, diskMs: { min: 1, max: 30 } })
    assert.ok(await cluster.start())
    await cluster.settle(changeBucket(cluster.nodeAt(0), 'b', lww))
    for (const node of cluster.nodes) node.crash()
    const others = cluster.nodes.slice(1)
    for (const node of others) void node.start()
    await cluster.time.run(cluster.time.nowMs + 3000)
    const modes = others.map(({ node }) => node?.cluster.propertiesOf('b').type)
    assert.deepEqual(modes, ['lww', 'lww'], `seed ${seed}`)
  }
})

test('a node that was started once under another id does not keep the others from being ready', async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 3 })
  assert.ok(await cluster.start())
  // The mistake has left a member record with the address of the third node.
  const { cluster: first } = cluster.nodeAt(0)
  const known = first.metadata.members.get('n3')
  assert.ok(known !== undefined)
  hearOf(first, { ...known, id: 'n4', state: 'joining' })
  await cluster.time.run(cluster.time.nowMs + 10_000)
  for (const node of [...cluster.nodes].reverse()) {
    await cluster.settle(node.stop())
    void node.start()
    const isReady = () => node.node?.lifecycle.isReady === true
    assert.ok(await cluster.time.runUntil(isReady, 10_000), `${node.id} is ready again`)
  }
})

test('a member whose record has the highest possible version restarts', async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 3 })
  assert.ok(await cluster.start())
  const { cluster: second } = cluster.nodeAt(1)
  const known = second.metadata.members.get('n1')
  assert.ok(known !== undefined)
  hearOf(second, { ...known, version: Number.MAX_SAFE_INTEGER, http: '10.9.9.9:1' })
  await cluster.time.run(cluster.time.nowMs + 10_000)
  const [node] = cluster.nodes
  assert.ok(node !== undefined)
  await cluster.settle(node.stop())
  void node.start()
  assert.ok(await cluster.untilReady(60_000))
})

test('the later of two successive bucket changes through different nodes wins', async () => {
  const properties = { ttlSeconds: null, r: null, w: null }
  for (let seed = 0; seed < 20; seed++) {
    const cluster = new SimCluster({ seed, nodes: 3, latencyMs: { minMs: 1, maxMs: 40 } })
    assert.ok(await cluster.start())
    const [first, last] = [cluster.nodeAt(2), cluster.nodeAt(0)]
    await cluster.settle(changeBucket(first, 'b', { ...properties, type: 'siblings' }))
    await cluster.settle(changeBucket(last, 'b', { ...properties, type: 'lww' }))
    await cluster.time.run(cluster.time.nowMs + 5000)
    for (const { node } of cluster.nodes) {
      assert.equal(node?.cluster.propertiesOf('b').type, 'lww', `seed ${seed}`)
    }
  }
})
