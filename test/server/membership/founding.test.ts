import assert from 'node:assert/strict'
import { test } from 'node:test'
import { metadataId } from '../../../server/cluster/table/gossiped-table.ts'
import type { ConfigFlags } from '../../../server/config/config-layers.ts'
import { loadConfig } from '../../../server/config/load-config.ts'
import { expectedHostsOf } from '../../../server/config/processes.ts'
import { tableRowKey } from '../../../storage/rows/keys.ts'
import { SimCluster, type SimClusterOptions } from '../../simulator/world/sim-cluster.ts'
import { storedRow } from '../../simulator/world/stored-row.ts'

const write = { value: Buffer.from('x'), contentType: 'text/plain', meta: [], w: 'all' } as const
const idsOf = ({ nodes }: SimCluster) => nodes.map(({ node }) => node?.cluster.id ?? null)
const hostOf = ({ nodes }: SimCluster, index: number) => nodes[index] ?? assert.fail()

/** Starts three empty nodes that wait for `init`. */
async function waiting(options: Partial<SimClusterOptions> = {}): Promise<SimCluster> {
  const cluster = new SimCluster({ seed: 1, nodes: 3, expectedNodes: 0, ...options })
  for (const node of cluster.nodes) void node.start()
  await cluster.time.advance(5000)
  return cluster
}

async function assertOneCluster(cluster: SimCluster): Promise<void> {
  assert.ok(await cluster.untilReady(30_000))
  assert.equal(new Set(idsOf(cluster)).size, 1)
  for (const { node } of cluster.nodes) {
    assert.equal(node?.cluster.ring.memberIds.length, cluster.nodes.length)
  }
}

test('empty nodes are not ready and say what to do, until init founds their cluster', async () => {
  const cluster = await waiting()
  assert.deepEqual(idsOf(cluster), [null, null, null])
  assert.match(cluster.nodeAt(1).lifecycle.unreadiness, /belongs to no cluster: run `anneal init`/)
  const { members } = await cluster.settle(cluster.nodeAt(2).founding.init())
  assert.deepEqual(members, ['n1', 'n2', 'n3'])
  await assertOneCluster(cluster)
  await cluster.settle(cluster.nodeAt(1).data.put('b', 'k', write))
  await assert.rejects(cluster.settle(cluster.nodeAt(1).founding.init()), {
    code: 'cluster_exists'
  })
})

test('an init that comes as soon as the seeds answer founds the cluster with all of them', async () => {
  for (let seed = 0; seed < 5; seed++) {
    const latencyMs = { minMs: 1, maxMs: 200 }
    const cluster = new SimCluster({ seed, nodes: 3, expectedNodes: 0, latencyMs })
    for (const node of cluster.nodes) void node.start()
    const seesSeeds = () => ['n2', 'n3'].every((id) => cluster.nodes[0]?.node?.peers.isUp(id))
    assert.ok(await cluster.time.runUntil(seesSeeds, 5000))
    const { members } = await cluster.settle(cluster.nodeAt(0).founding.init())
    assert.deepEqual(members, ['n1', 'n2', 'n3'], `seed ${seed}`)
  }
})

test('a node on loopback whose seeds name no other founds a cluster of one', () => {
  const hostsOf = (flags: ConfigFlags) => {
    const config = loadConfig({ flags, env: {}, readFile: () => '' })
    return expectedHostsOf(config, [config.node])
  }
  assert.equal(hostsOf({}), 1)
  assert.equal(hostsOf({ seeds: 'localhost:9801' }), 1)
  assert.equal(hostsOf({ seeds: '127.0.0.1:9802' }), 0)
})

test('one of several concurrent inits founds the cluster, and the others are refused', async () => {
  for (let seed = 0; seed < 5; seed++) {
    const cluster = await waiting({ seed, latencyMs: { minMs: 1, maxMs: 60 } })
    const inits = [2, 1, 0, 0].map((index) => cluster.nodeAt(index).founding.init())
    const outcomes = await cluster.settle(Promise.allSettled(inits))
    const codes = outcomes.map((one) => (one.status === 'rejected' ? one.reason.code : 'founded'))
    assert.deepEqual(codes.sort(), [...Array(3).fill('cluster_exists'), 'founded'], `seed ${seed}`)
    await assertOneCluster(cluster)
  }
})

test('a crash at any moment of an init gives one cluster, even if the crashed node is no seed', async () => {
  const settings = ['seeds=10.0.0.2:9801,10.0.0.3:9801']
  for (let afterMs = 15; afterMs <= 55; afterMs += 5) {
    const timing = { latencyMs: { minMs: 10, maxMs: 10 }, diskMs: { min: 10, max: 10 } }
    const cluster = await waiting({ settings, ...timing })
    const init = (index: number) => cluster.nodeAt(index).founding.init()
    init(0).catch(() => {})
    await cluster.time.advance(afterMs)
    hostOf(cluster, 0).crash()
    await cluster.time.advance(5000)
    await assert.rejects(cluster.settle(init(1)), /n1 began to bootstrap a cluster|already belongs/)
    void hostOf(cluster, 0).start()
    await cluster.time.advance(5000)
    await cluster.settle(Promise.allSettled([init(1)]))
    await assertOneCluster(cluster)
  }
})

test('wiped nodes found no second cluster while a seed is unreachable, and rejoin the first', async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 3 })
  assert.ok(await cluster.start())
  await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', write))
  const before = idsOf(cluster)
  for (const node of cluster.nodes) node.crash()
  for (const node of cluster.nodes.slice(0, 2)) {
    node.replaceDisk(new Map())
    void node.start()
  }
  await cluster.time.advance(40_000)
  const silentSeed = /the seed 10.0.0.3:9801 of node n1 has not answered/
  assert.match(cluster.nodeAt(0).lifecycle.unreadiness, silentSeed)
  await assert.rejects(cluster.settle(cluster.nodeAt(0).founding.init()), silentSeed)
  assert.ok(await cluster.startAfterLoss())
  assert.deepEqual(idsOf(cluster), before)
  const key = cluster.nodeAt(0).data.checkKey('b', 'k')
  const isFilled = () => cluster.nodes.every(({ node }) => storedRow(node?.store, key))
  assert.ok(await cluster.time.runUntil(isFilled, 300_000))
})

for (const survivor of [0, 2]) {
  test(`two wiped members and a new node wait for n${survivor + 1}, which has the data`, async () => {
    const settings = ['seeds=10.0.0.1:9801,10.0.0.2:9801,10.0.0.3:9801']
    const cluster = new SimCluster({ seed: 1, nodes: 4, expectedNodes: 3, settings })
    const members = cluster.nodes.slice(0, 3)
    for (const host of members) void host.start()
    await cluster.time.advance(5000)
    await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', write))
    const [id] = idsOf(cluster)
    await cluster.settle(Promise.all(members.map((host) => host.stop())))
    const empty = cluster.nodes.toSpliced(survivor, 1)
    for (const host of empty) {
      host.replaceDisk(new Map())
      void host.start()
    }
    await cluster.time.advance(40_000)
    assert.deepEqual(idsOf(cluster), [null, null, null, null])
    const silentSeed = new RegExp(`the seed 10.0.0.${survivor + 1}:9801 .* has not answered`)
    for (const { node } of empty) assert.match(node?.lifecycle.unreadiness ?? '', silentSeed)
    await assert.rejects(cluster.settle(cluster.nodeAt(3).founding.init()), silentSeed)
    assert.ok(await cluster.startAfterLoss())
    assert.deepEqual(idsOf(cluster), [id, id, id, id])
  })
}

for (const survivor of [0, 1]) {
  test(`only an operator gives a new cluster to n${survivor + 1}, which has rows but no metadata`, async () => {
    const cluster = new SimCluster({ seed: 1, nodes: 3 })
    assert.ok(await cluster.start())
    await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', write))
    await cluster.settle(Promise.all(cluster.nodes.map((host) => host.stop())))
    const image = new Map(hostOf(cluster, survivor).disk.copy())
    assert.ok(image.delete(tableRowKey(metadataId).toString('latin1')))
    for (const [index, host] of cluster.nodes.entries()) {
      host.replaceDisk(index === survivor ? image : new Map())
      void host.start()
    }
    await cluster.time.advance(10_000)
    assert.deepEqual(idsOf(cluster), [null, null, null])
    for (const { node } of cluster.nodes) {
      assert.match(
        node?.lifecycle.unreadiness ?? '',
        /has data but has lost its cluster metadata.*`anneal init`/
      )
    }
    await cluster.settle(cluster.nodeAt(2).founding.init())
    await assertOneCluster(cluster)
  })
}

for (const [expectedNodes, seeds, founds] of [
  [2, 3, true],
  [3, 5, true],
  [2, 4, false],
  [1, 2, false]
] as const) {
  const outcome = founds ? 'found a cluster' : 'wait, because the other seeds could found one too'
  test(`${expectedNodes} expected nodes of ${seeds} seeds ${outcome}`, async () => {
    const cluster = new SimCluster({ seed: 1, nodes: seeds })
    const started = cluster.nodes.slice(0, expectedNodes)
    for (const node of started) {
      node.changeSettings([`cluster.expectedNodes=${expectedNodes}`])
      void node.start()
    }
    await cluster.time.advance(10_000)
    for (const { node } of started) {
      assert.equal(node?.lifecycle.isReady, founds, node?.lifecycle.unreadiness)
      assert.equal(node?.cluster.ring.memberIds.length, founds ? expectedNodes : 0)
    }
  })
}

/** Changes the setting of a running node. */
function reloadExpectedNodes({ node }: SimCluster['nodes'][number], expectedNodes: number): void {
  const { config } = node ?? assert.fail()
  Object.assign(config, { cluster: { ...config.cluster, expectedNodes } })
}

test('empty nodes bootstrap once a reload has set cluster.expectedNodes', async () => {
  const cluster = await waiting()
  for (const host of cluster.nodes) reloadExpectedNodes(host, 3)
  await assertOneCluster(cluster)
})

test('empty nodes do not bootstrap by a number that a reload has removed', async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 3 })
  for (const host of cluster.nodes.slice(0, 2)) void host.start()
  await cluster.time.advance(5000)
  for (const host of cluster.nodes.slice(0, 2)) reloadExpectedNodes(host, 0)
  hostOf(cluster, 2).changeSettings(['cluster.expectedNodes=0'])
  void hostOf(cluster, 2).start()
  await cluster.time.advance(10_000)
  assert.deepEqual(idsOf(cluster), [null, null, null])
})

test('a node that a reload leaves alone listens for its cluster before it bootstraps one', async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 1 })
  hostOf(cluster, 0).changeSettings(['cluster.expectedNodes=3'])
  void hostOf(cluster, 0).start()
  await cluster.time.advance(10_000)
  reloadExpectedNodes(hostOf(cluster, 0), 1)
  await cluster.time.advance(cluster.nodeAt(0).config.cluster.foundingDelayMs - 100)
  assert.deepEqual(idsOf(cluster), [null])
  await assertOneCluster(cluster)
})

test('a lone node that other machines can reach bootstraps only if it is told to', async () => {
  const cluster = await waiting({ nodes: 1 })
  await cluster.time.advance(60_000)
  assert.deepEqual(idsOf(cluster), [null])
  assert.match(cluster.nodeAt(0).lifecycle.unreadiness, /run `anneal init`.*mount its volume/)
  await cluster.settle(cluster.nodeAt(0).founding.init())
  await assertOneCluster(cluster)
})

test('the cluster.expectedNodes of one node does not make the others bootstrap', async () => {
  for (const index of [0, 2]) {
    const cluster = await waiting()
    reloadExpectedNodes(hostOf(cluster, index), 3)
    await cluster.time.advance(10_000)
    assert.deepEqual(idsOf(cluster), [null, null, null])
    assert.match(cluster.nodeAt(index).lifecycle.unreadiness, /has no cluster\.expectedNodes/)
    await cluster.settle(cluster.nodeAt(1).founding.init())
    await assertOneCluster(cluster)
  }
})

test('a later node waits for a join, even if the cluster has no data and too few members', async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 3, expectedNodes: 2 })
  for (const node of cluster.nodes.slice(0, 2)) void node.start()
  await cluster.time.advance(5000)
  assert.ok(await cluster.start())
  assert.deepEqual(cluster.nodeAt(2).cluster.ring.memberIds, ['n1', 'n2'])
  assert.ok(cluster.nodeAt(0).cluster.isWaiting('n3'))
})

test('nodes that disagree on the number of replicas found no cluster, and say why', async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 3 })
  hostOf(cluster, 2).changeSettings(['replication.n=2'])
  assert.equal(await cluster.start(10_000), false)
  assert.deepEqual(idsOf(cluster), [null, null, null])
  assert.match(cluster.nodeAt(0).lifecycle.unreadiness, /must agree on the number of replicas/)
})

/** Returns a cluster of three whose first node has founded it alone, and has no other seed than itself. */
async function grownFromOneNode(seed: number): Promise<SimCluster> {
  const settings = ['seeds=10.0.0.1:9801', 'cluster.autoJoin=true']
  const cluster = new SimCluster({ seed, nodes: 3, expectedNodes: 0, settings })
  hostOf(cluster, 0).changeSettings(['cluster.expectedNodes=1'])
  void hostOf(cluster, 0).start()
  await cluster.time.advance(5000)
  for (const node of cluster.nodes.slice(1)) void node.start()
  await cluster.time.advance(5000)
  const hasGrown = ({ ring } = cluster.nodeAt(0).cluster) =>
    ring.memberIds.length === 3 && ring.phase === 'settled'
  assert.ok(await cluster.time.runUntil(hasGrown, 120_000))
  return cluster
}

test('a first node without seeds returns to its cluster after it has lost its disk', async () => {
  for (let seed = 0; seed < 3; seed++) {
    const cluster = await grownFromOneNode(seed)
    await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', write))
    const first = hostOf(cluster, 0)
    first.crash()
    first.replaceDisk(new Map())
    await cluster.time.advance(20_000)
    void first.start()
    await assertOneCluster(cluster)
    assert.equal((await cluster.settle(cluster.nodeAt(0).data.get('b', 'k', {}))).state, 'found')
  }
})

test('the status names a member whose seeds would not lead it back to its cluster', async () => {
  const warnings = async (cluster: SimCluster) => {
    const { findings } = (await cluster.settle(cluster.nodeAt(0).overview.collect())).overview
    return findings.filter(({ kind }) => kind === 'identity').map(({ text }) => text)
  }
  assert.deepEqual(await warnings(await waiting({ nodes: 1, expectedNodes: 1 })), [])
  assert.deepEqual(await warnings(await waiting({ expectedNodes: 3 })), [])
  const [warning = '', ...others] = await warnings(await grownFromOneNode(1))
  assert.match(warning, /^the seeds of n1 name no other member/)
  assert.equal(others.length, 1)
  assert.match(others.join(), /^cluster\.expectedNodes of n1 is too low/)
})
