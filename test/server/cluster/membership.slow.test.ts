import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { toHex } from '../../../core/bytes.ts'
import { hash128 } from '../../../core/hash.ts'
import type { Member } from '../../../ring/member.ts'
import { emptyMetadata } from '../../../server/cluster/cluster-metadata.ts'
import { ClusterState } from '../../../server/cluster/cluster-state.ts'
import { changeBucket } from '../../../server/requests/change-bucket.ts'
import { SimCluster, type SimClusterOptions } from '../../sim/world/sim-cluster.ts'
import { memoryTable } from './table/memory-table.ts'

const seeds = [1, 2, 3, 4, 5, 6]
const write = { value: Buffer.from('x'), contentType: 'text/plain', meta: [] }

/** Starts some nodes, writes 100 keys, and starts all others at once. */
async function joinWithData(
  options: Partial<SimClusterOptions> & { readonly nodes: number; readonly first: number }
): Promise<SimCluster> {
  const { first, ...rest } = options
  const cluster = new SimCluster({ seed: 1, expectedNodes: 0, ...rest })
  const founders = cluster.nodes.slice(0, first)
  for (const node of founders) void node.start()
  const isWhole = () =>
    founders.every(({ node }) => node?.isReady && node.cluster.ring.memberIds.length === first)
  assert.ok(await cluster.time.runUntil(isWhole, 60_000))
  for (let i = 0; i < 100; i++) {
    await cluster.settle(cluster.nodeAt(i % first).data.put('b', `key ${i}`, write))
  }
  for (const node of cluster.nodes.slice(first)) void node.start()
  await cluster.time.run(cluster.time.nowMs + 120_000)
  return cluster
}

/** Starts the first three nodes as a cluster without data. */
async function threeMembers(options: SimClusterOptions): Promise<SimCluster> {
  const cluster = new SimCluster(options)
  const first = cluster.nodes.slice(0, 3)
  for (const node of first) void node.start()
  const isWhole = () => first.every(({ node }) => node?.isReady && node.cluster.others.length === 2)
  assert.ok(await cluster.time.runUntil(isWhole, 60_000))
  return cluster
}

function newState(id: string, zone: string, peer = `${id}:9801`): ClusterState {
  return new ClusterState(
    {
      self: { id, http: `${id}:8801`, peer, zone, region: '', weight: 1 },
      newId: toHex(hash128(Buffer.from(id))),
      ring: { partitions: 64, replication: { n: 3 } },
      log: { debug() {}, info() {}, warn() {}, error() {} },
      persist: async () => {}
    },
    emptyMetadata,
    memoryTable()
  )
}

async function keysMissing(cluster: SimCluster): Promise<number> {
  let missing = 0
  for (let i = 0; i < 100; i++) {
    const read = cluster.nodeAt(0).data.get('b', `key ${i}`, { r: 'all' })
    if ((await cluster.settle(read)).state !== 'found') missing++
  }
  return missing
}

describe('nodes that join a cluster with data concurrently', () => {
  test('are admitted up to the number of replicas, and no write is lost', async () => {
    for (const seed of seeds) {
      const cluster = await joinWithData({ seed, nodes: 5, first: 2 })
      const members = cluster.nodes.map(({ node }) => node?.cluster.ring.memberIds.length)
      assert.deepEqual(members, [3, 3, 3, 3, 3], `seed ${seed}`)
      assert.equal(await keysMissing(cluster), 0, `seed ${seed}`)
    }
  })

  test('wait if their region has as many members as replicas', async () => {
    for (const seed of seeds.slice(0, 2)) {
      const cluster = await joinWithData({
        ...{ seed, nodes: 6, first: 3, regions: ['eu', 'eu', 'eu', 'eu', 'eu', 'eu'] },
        settings: ['replication.regions=eu=3,us=3', 'replication.w=local_quorum']
      })
      assert.equal(cluster.nodeAt(0).cluster.ring.memberIds.length, 3)
      for (let i = 0; i < 100; i++) {
        const read = cluster.nodeAt(0).data.get('b', `key ${i}`, { r: 'local_quorum' })
        assert.equal((await cluster.settle(read)).state, 'found', `seed ${seed}, key ${i}`)
      }
    }
  })
})

test('nodes that have founded a cluster while one with data was down do not enter it', async () => {
  for (const seed of seeds.slice(0, 3)) {
    const cluster = new SimCluster({ seed, nodes: 7, expectedNodes: 0 })
    const [old, others] = [cluster.nodes.slice(0, 3), cluster.nodes.slice(3)]
    for (const node of old) void node.start()
    const isWhole = () => old.every(({ node }) => node?.cluster.ring.memberIds.length === 3)
    assert.ok(await cluster.time.runUntil(isWhole, 60_000))
    for (let i = 0; i < 100; i++) {
      await cluster.settle(cluster.nodeAt(0).data.put('b', `key ${i}`, write))
    }
    for (const node of old) await cluster.settle(node.stop())
    for (const node of others) void node.start()
    await cluster.time.run(cluster.time.nowMs + 5000)
    for (const node of old) void node.start()
    await cluster.time.run(cluster.time.nowMs + 60_000)
    for (const { node } of cluster.nodes) {
      assert.deepEqual(node?.cluster.ring.memberIds, ['n1', 'n2', 'n3'], `seed ${seed}`)
    }
    assert.equal(await keysMissing(cluster), 0, `seed ${seed}`)
  }
})

/** Merges the member as if it had arrived by gossip. */
function hearOf(cluster: ClusterState, member: Member): void {
  const { metadata } = cluster
  cluster.merge({ ...metadata, members: new Map(metadata.members).set(member.id, member) })
}

test('nodes that founded a cluster beside a member that had not heard of the data do not enter it', async () => {
  const cluster = await threeMembers({ seed: 1, nodes: 5, expectedNodes: 0 })
  const [deaf, ...founders] = cluster.nodes.slice(2)
  // Also covers the addresses of the first connection attempts.
  for (const id of ['n1', 'n2']) {
    for (const other of ['n3', 'n4', 'n5', '10.0.0.4:9801', '10.0.0.5:9801']) {
      cluster.network.cut(id, other)
    }
  }
  await cluster.time.run(cluster.time.nowMs + 15_000)
  for (const node of founders) void node.start()
  await cluster.time.run(cluster.time.nowMs + 20_000)
  assert.equal(deaf?.node?.cluster.ring.memberIds.length, 5)
  for (let i = 0; i < 100; i++) {
    await cluster.settle(cluster.nodeAt(0).data.put('b', `key ${i}`, write))
  }
  cluster.network.healAll()
  await cluster.time.run(cluster.time.nowMs + 30_000)
  for (const { node } of cluster.nodes) {
    assert.deepEqual(node?.cluster.ring.memberIds, ['n1', 'n2', 'n3'], node?.id)
  }
})

test('a joining node does not enter the ring by losing its disk', async () => {
  const cluster = await threeMembers({ seed: 1, nodes: 4, expectedNodes: 0 })
  await cluster.settle(cluster.nodeAt(0).data.put('b', 'key', write))
  const waiting = cluster.nodes[3] ?? assert.fail()
  void waiting.start()
  await cluster.time.run(cluster.time.nowMs + 10_000)
  waiting.crash()
  waiting.replaceDisk(new Map())
  for (const id of ['n1', 'n2', 'n3']) cluster.network.cut(id, waiting.id)
  void waiting.start()
  await cluster.time.run(cluster.time.nowMs + 4000)
  assert.deepEqual(waiting.node?.cluster.ring.memberIds, ['n4'])
  cluster.network.healAll()
  await cluster.time.run(cluster.time.nowMs + 15_000)
  for (const { node } of cluster.nodes) {
    assert.deepEqual(node?.cluster.ring.memberIds, ['n1', 'n2', 'n3'], node?.id)
    assert.equal(node?.cluster.member('n4')?.state, 'joining')
  }
})

test('a node that starts while the first write comes is in the ring of all or of none', async () => {
  for (let seed = 0; seed < 10; seed++) {
    const latencyMs = { minMs: 1, maxMs: 30 }
    const cluster = await threeMembers({ seed, nodes: 4, expectedNodes: 0, latencyMs })
    const heard = () => cluster.nodes.slice(0, 3).some(({ node }) => node?.cluster.member('n4'))
    void cluster.nodes[3]?.start()
    await cluster.time.runUntil(heard, 60_000)
    const first = cluster.nodeAt(0)
    const wasKnown = first.cluster.member('n4') !== undefined
    await cluster.settle(first.data.put('b', 'key', write))
    await cluster.time.run(cluster.time.nowMs + 10_000)
    for (const { node } of cluster.nodes) {
      assert.equal(node?.cluster.ring.memberIds.length, wasKnown ? 4 : 3, `seed ${seed}`)
    }
  }
})

test('a member that comes back empty, in another zone and under another address, changes no ring', () => {
  const members = ['n1', 'n2', 'n3', 'n4'].map((id) => newState(id, 'a'))
  const [first = assert.fail()] = members
  for (const member of members) member.announceSelf()
  for (const member of members) first.merge(member.metadata)
  first.seal()
  const { epoch } = first.ring
  const back = newState('n4', 'b', 'elsewhere:9801')
  back.announceSelf()
  first.merge(back.metadata)
  assert.equal(first.ring.epoch, epoch)
  back.merge(first.metadata)
  first.merge(back.metadata)
  assert.equal(first.ring.epoch, epoch)
  assert.equal(first.member('n4')?.peer, 'elsewhere:9801')
  assert.equal(first.member('n4')?.zone, 'a')
})

test('a change of a bucket that was confirmed is on the disks of a majority', async () => {
  const lww = { conflict: 'lww', ttlSeconds: null, r: null, w: null } as const
  const latencyMs = { minMs: 0.1, maxMs: 0.5 }
  for (let seed = 0; seed < 12; seed++) {
    const cluster = new SimCluster({ seed, nodes: 3, latencyMs, diskMs: { min: 1, max: 30 } })
    assert.ok(await cluster.start())
    await cluster.settle(changeBucket(cluster.nodeAt(0), 'b', lww))
    for (const node of cluster.nodes) node.crash()
    const others = cluster.nodes.slice(1)
    for (const node of others) void node.start()
    await cluster.time.run(cluster.time.nowMs + 3000)
    const modes = others.map(({ node }) => node?.cluster.propertiesOf('b').conflict)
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
    const isReady = () => node.node?.isReady === true
    assert.ok(await cluster.time.runUntil(isReady, 10_000), `${node.id} is ready again`)
  }
})

test('a member whose expectedNodes cannot be reached suggests the right number', async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 3 })
  assert.ok(await cluster.start())
  const [node = assert.fail()] = cluster.nodes
  const restart = async () => {
    await cluster.settle(node.stop())
    node.changeSettings(['cluster.expectedNodes=5'])
    void node.start()
    await cluster.time.run(cluster.time.nowMs + 10_000)
    return node.node?.unreadiness
  }
  assert.equal(await restart(), 'members: 3 known, 5 expected', 'two more may come')
  await cluster.settle(cluster.nodeAt(1).data.put('b', 'key', write))
  assert.match(
    (await restart()) ?? '',
    /3 known, 5 expected: .*`anneal node join`, or set cluster.expectedNodes to 3$/
  )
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
    await cluster.settle(changeBucket(first, 'b', { ...properties, conflict: 'siblings' }))
    await cluster.settle(changeBucket(last, 'b', { ...properties, conflict: 'lww' }))
    await cluster.time.run(cluster.time.nowMs + 5000)
    for (const { node } of cluster.nodes) {
      assert.equal(node?.cluster.propertiesOf('b').conflict, 'lww', `seed ${seed}`)
    }
  }
})
