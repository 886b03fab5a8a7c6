import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../simulator/world/sim-node.ts'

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
    assert.ok(node?.lifecycle.isReady, `${id}: ${node?.lifecycle.unreadiness}`)
  }
}

const third = ({ nodes }: SimCluster) => nodes[2] ?? assert.fail()
const seedsOf = ({ nodes }: SimCluster) => `seeds=${nodes.map(({ address }) => address).join()}`

async function run(cluster: SimCluster, node: SimNode): Promise<void> {
  void node.start()
  await later(cluster, 8000)
}

/** Runs `anneal node set --peer` for the moved node against the asked one. */
function move(cluster: SimCluster, asked: SimNode | undefined, moved: SimNode, force = false) {
  const { membership } = asked?.node ?? assert.fail()
  return cluster.settle(membership.stage({ set: { [moved.id]: { peer: moved.address } }, force }))
}

for (const what of ['copy', 'disk snapshot']) {
  test(`a ${what} of one node does not take its place, and serves what it holds once it is separated`, async () => {
    const cluster = await clusterWithData()
    const [original, copy] = [third(cluster), third(copyOf(cluster, [seedsOf(cluster)]))]
    if (what === 'disk snapshot') copy.directoryMark = original.directoryMark
    original.crash()
    await run(cluster, copy)
    assert.match(
      copy.node?.lifecycle.unreadiness ?? '',
      RegExp(`anneal node set n3 --peer ${copy.address}`)
    )
    await assert.rejects(move(cluster, copy, copy), { code: 'impossible_change' })
    await move(cluster, copy, copy, true)
    await later(cluster, 8000)
    assert.ok(copy.node?.lifecycle.isReady, copy.node?.lifecycle.unreadiness)
    assert.equal((await cluster.settle(copy.node.data.get('b', 'k', { r: 1 }))).state, 'found')
    assert.ok(cluster.nodeAt(0).peers.foreignRefusals.length > 0)
    await run(cluster, original)
    assertMembers(cluster)
  })
}

test('separated copies of all nodes are a cluster of their own', async () => {
  const cluster = await clusterWithData()
  const copy = copyOf(cluster)
  for (const node of copy.nodes) await run(cluster, node)
  assert.ok(copy.nodes.every(({ node }) => node?.lifecycle.isReady === false))
  for (const node of copy.nodes) await move(cluster, node, node, true)
  await later(copy, 10_000)
  for (const one of [cluster, copy]) assertMembers(one)
  assert.notEqual(cluster.nodeAt(0).cluster.id, copy.nodeAt(0).cluster.id)
  await cluster.settle(copy.nodeAt(0).data.put('b', 'other', write))
})

for (const directory of ['its own', 'a copied', 'an empty']) {
  test(`a node with ${directory} directory rejoins at a new address once a member is told`, async () => {
    const cluster = await clusterWithData()
    const [original, moved] = [third(cluster), third(copyOf(cluster, [seedsOf(cluster)]))]
    if (directory === 'its own') moved.directoryMark = original.directoryMark
    if (directory === 'an empty') moved.replaceDisk(new Map())
    await assert.rejects(move(cluster, cluster.nodes[0], moved), /is running at .*stop it first/)
    await cluster.settle(original.stop())
    await run(cluster, moved)
    assert.match(moved.node?.lifecycle.unreadiness ?? '', /anneal node set n3 --peer/)
    await move(cluster, cluster.nodes[0], moved)
    await later(cluster, 8000)
    assert.ok(moved.node?.lifecycle.isReady, moved.node?.lifecycle.unreadiness)
    assert.equal(cluster.nodeAt(1).cluster.member('n3')?.http, moved.node.config.node.http)
    await cluster.settle(cluster.nodeAt(1).data.put('b', 'other', write))
  })
}

test('a member cannot move to the address of a running node', async () => {
  const cluster = await clusterWithData()
  await cluster.settle(third(cluster).stop())
  await later(cluster, 8000)
  for (const { id, address } of cluster.nodes.slice(0, 2)) {
    const staging = cluster.nodeAt(0).membership.stage({ set: { n3: { peer: address } } })
    await assert.rejects(cluster.settle(staging), RegExp(`node ${id} is running at ${address}`))
  }
  await run(cluster, third(cluster))
  assertMembers(cluster)
})

test('a member that was down during a move learns of it from another', async () => {
  const cluster = await clusterWithData()
  const [first, second = assert.fail()] = cluster.nodes
  const moved = third(copyOf(cluster))
  for (const node of [second, third(cluster)]) await cluster.settle(node.stop())
  await later(cluster, 8000)
  await move(cluster, first, moved)
  for (const node of [moved, second]) await run(cluster, node)
  await cluster.settle(cluster.nodeAt(1).data.put('b', 'other', write))
})

test('the only node of a cluster moves by itself, and its copy gets another cluster id', async () => {
  for (const isCopy of [false, true]) {
    const cluster = new SimCluster({ seed: 1, nodes: 1 })
    assert.ok(await cluster.start())
    const [original = assert.fail()] = cluster.nodes
    const beside = new SimCluster({ seed: 2, nodes: 1, beside: cluster })
    const [moved = assert.fail()] = beside.nodes
    moved.replaceDisk(original.disk.copy())
    if (!isCopy) moved.directoryMark = original.directoryMark
    await run(cluster, moved)
    assertMembers(beside)
    assert.equal(beside.nodeAt(0).cluster.id !== cluster.nodeAt(0).cluster.id, isCopy)
  }
})

test('a copy that advertises the address of its original cannot write to the cluster', async () => {
  const cluster = await clusterWithData()
  const original = third(cluster)
  const copy = third(copyOf(cluster, [`node.advertisePeer=${original.address}`]))
  original.crash()
  await run(cluster, copy)
  await later(cluster, 30_000)
  const put = (copy.node ?? assert.fail()).data.put('b', 'k', { ...write, w: 2 })
  await assert.rejects(cluster.settle(put), { code: 'quorum_unavailable' })
})

test('a restored node is not ready if it reaches peers that do not dial it', async () => {
  const cluster = await clusterWithData()
  const original = third(cluster)
  const copy = third(copyOf(cluster, [`node.advertisePeer=${original.address}`]))
  original.crash()
  await run(cluster, copy)
  await later(cluster, 30_000)
  for (let i = 0; i < 20; i++) {
    assert.match(copy.node?.lifecycle.unreadiness ?? '', /was copied or restored/)
    await later(cluster, 1000)
  }
  for (const node of cluster.nodes.slice(0, 2)) await cluster.settle(node.stop())
  await later(cluster, 30_000)
  assert.match(
    copy.node?.lifecycle.unreadiness ?? '',
    /is a copy or has lost data.*bring back n1, n2/
  )
})

test('a cluster whose directories are all restored in place comes back', async () => {
  const cluster = await clusterWithData()
  for (const node of cluster.nodes) {
    await cluster.settle(node.stop())
    node.replaceDisk(node.disk.copy())
  }
  assert.ok(await cluster.start(10_000))
})

test('a copy does not capture the empty replacement of a member of the original cluster', async () => {
  const cluster = await clusterWithData()
  await run(cluster, copyOf(cluster).nodes[0] ?? assert.fail())
  for (const node of cluster.nodes) await cluster.settle(node.stop())
  third(cluster).replaceDisk(new Map())
  // The copy knows this seed as a member, so the seeds alone do not keep it away.
  third(cluster).changeSettings([`seeds=${cluster.nodes[1]?.address}`])
  await run(cluster, third(cluster))
  assert.ok(await cluster.start())
  assertMembers(cluster)
})

test('a separated copy does not capture the empty replacement of a member either', async () => {
  const cluster = await clusterWithData()
  const [copy = assert.fail()] = copyOf(cluster, [seedsOf(cluster)]).nodes
  await run(cluster, copy)
  await move(cluster, copy, copy, true)
  for (const node of cluster.nodes) await cluster.settle(node.stop())
  third(cluster).replaceDisk(new Map())
  await run(cluster, third(cluster))
  assert.equal(third(cluster).node?.cluster.id, null)
})

test('a backup from before a move does not take the place of the node, until it is moved back', async () => {
  const cluster = await clusterWithData()
  const [backup, moved] = [third(cluster), third(copyOf(cluster))]
  await cluster.settle(backup.stop())
  await later(cluster, 1000)
  await move(cluster, cluster.nodes[0], moved)
  await run(cluster, moved)
  moved.crash()
  backup.replaceDisk(backup.disk.copy())
  await run(cluster, backup)
  assert.match(
    backup.node?.lifecycle.unreadiness ?? '',
    RegExp(`its cluster has it at ${moved.address}`)
  )
  assert.equal(cluster.nodeAt(0).peers.isUp('n3'), false)
  await move(cluster, cluster.nodes[0], backup)
  await later(cluster, 8000)
  assertMembers(cluster)
})

test('a restored node adopts the empty replacements whose seeds do not lead to it', async () => {
  const cluster = await clusterWithData()
  const restored = third(cluster)
  for (const node of cluster.nodes) {
    await cluster.settle(node.stop())
    node.replaceDisk(node === restored ? node.disk.copy() : new Map())
    node.changeSettings([`seeds=${cluster.nodes[0]?.address}`])
  }
  for (const node of [restored, ...cluster.nodes.slice(0, 2)]) await run(cluster, node)
  assert.ok(await cluster.startAfterLoss())
  assertMembers(cluster)
  assert.equal((await cluster.settle(cluster.nodeAt(0).data.get('b', 'k', {}))).state, 'found')
})
