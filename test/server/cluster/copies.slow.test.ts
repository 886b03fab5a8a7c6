import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimCluster } from '../../sim/world/sim-cluster.ts'
import type { SimNode } from '../../sim/world/sim-node.ts'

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
  assert.ok(cluster.nodeAt(0).peers.foreignRefusals.length > 0)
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
  const [first, second] = [cluster, copy].map((one) => one.nodeAt(0).cluster.id)
  assert.notDeepEqual(first, second)
})

test('a node whose directory was copied to a new address rejoins with node.movedFrom', async () => {
  const cluster = await clusterWithData()
  const [, , original] = cluster.nodes
  assert.ok(original)
  await cluster.settle(original.stop())
  const seeds = cluster.nodes.map(({ address }) => address).join()
  const [, , moved] = copyOf(cluster, [`seeds=${seeds}`]).nodes
  assert.ok(moved)
  // The node starts as a copy, then restarts with the setting that its log suggests.
  void moved.start()
  await later(cluster, 10_000)
  await cluster.settle(moved.stop())
  moved.changeSettings([`node.movedFrom=${original.address}`])
  void moved.start()
  await later(cluster, 20_000)
  assert.equal(cluster.nodeAt(0).peers.isUp('n3'), true)
  assert.equal(cluster.nodeAt(0).cluster.member('n3')?.peer, moved.address)
})

const third = ({ nodes }: SimCluster) => nodes[2] ?? assert.fail()

async function run(cluster: SimCluster, node: SimNode): Promise<void> {
  void node.start()
  await later(cluster, 8000)
}

test('the directory that a restore has replaced cannot take the place of the node', async () => {
  const cluster = await clusterWithData()
  const [original, old] = [third(cluster), third(copyOf(cluster))]
  old.directoryMark = original.directoryMark
  await cluster.settle(original.stop())
  original.replaceDisk(original.disk.copy())
  await run(cluster, original)
  for (const node of cluster.nodes) await cluster.settle(node.stop())
  for (const node of cluster.nodes.slice(0, 2)) void node.start()
  await run(cluster, old)
  assert.match(old.node?.unreadiness ?? '', /outdated data directory/)
  await run(cluster, original)
  assertMembers(cluster)
})

test('node.movedFrom does not let a backup from before the move take the place of the node', async () => {
  const cluster = await clusterWithData()
  await cluster.settle(third(cluster).stop())
  const settings = [`node.movedFrom=${third(cluster).address}`]
  const beside = copyOf(cluster, settings)
  const [moved, backup] = [
    third(beside),
    third(new SimCluster({ seed: 3, nodes: 3, beside, settings }))
  ]
  backup.replaceDisk(moved.disk.copy())
  await run(cluster, moved)
  moved.crash()
  await run(cluster, backup)
  assert.equal(cluster.nodeAt(0).cluster.member('n3')?.peer, moved.address)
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
    assert.match(copy.node?.unreadiness ?? '', /was restored/)
    await later(cluster, 1000)
  }
  for (const node of cluster.nodes.slice(0, 2)) await cluster.settle(node.stop())
  await later(cluster, 30_000)
  assert.ok(copy.node?.isReady, 'like any node whose peers are all down')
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

test('a copy does not capture a new node at the address of a member of the original cluster', async () => {
  const cluster = await clusterWithData()
  const [copy, fresh] = copyOf(cluster).nodes
  assert.ok(copy && fresh)
  await run(cluster, copy)
  fresh.replaceDisk(new Map())
  fresh.changeSettings([`node.advertisePeer=${third(cluster).address}`, `seeds=${copy.address}`])
  await run(cluster, fresh)
  assert.equal(fresh.node?.cluster.id, null)
  assert.match(copy.node?.peers.foreignRefusals.join() ?? '', /does not join the copy/)
})

test('a backup from before a move does not take the place of the node, although a seed leads to it', async () => {
  const cluster = await clusterWithData()
  const backup = third(cluster)
  const moved = third(copyOf(cluster, [`seeds=${cluster.nodes[0]?.address}`]))
  await cluster.settle(backup.stop())
  moved.directoryMark = backup.directoryMark
  await run(cluster, moved)
  moved.crash()
  backup.replaceDisk(backup.disk.copy())
  await run(cluster, backup)
  assert.match(backup.node?.unreadiness ?? '', new RegExp(`node.movedFrom=${moved.address}`))
  await run(cluster, moved)
  assert.ok(moved.node?.isReady, moved.node?.unreadiness)
  assert.equal(cluster.nodeAt(0).cluster.member('n3')?.peer, moved.address)
})

test('a backup that was inspected and then restored is not ready, and its advice works', async () => {
  const cluster = await clusterWithData()
  const [original, copy] = [third(cluster), third(copyOf(cluster))]
  await run(cluster, copy)
  for (const node of [copy, original]) await cluster.settle(node.stop())
  original.replaceDisk(copy.disk.copy())
  await run(cluster, original)
  const [advice] = /node.movedFrom=[\d.:]+/.exec(original.node?.unreadiness ?? '') ?? assert.fail()
  await cluster.settle(original.stop())
  original.changeSettings([advice])
  assert.ok(await cluster.start())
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
  assertMembers(cluster)
  assert.equal((await cluster.settle(cluster.nodeAt(0).data.get('b', 'k', {}))).state, 'found')
})

test('a backup from before a move rejoins at the old address with node.movedFrom', async () => {
  const cluster = await clusterWithData()
  const seeds = `seeds=${cluster.nodes[0]?.address}`
  for (const node of cluster.nodes) {
    await cluster.settle(node.stop())
    node.changeSettings([seeds])
  }
  const original = third(cluster)
  const moved = third(copyOf(cluster, [seeds, `node.movedFrom=${original.address}`]))
  for (const node of [...cluster.nodes.slice(0, 2), moved]) await run(cluster, node)
  moved.crash()
  original.replaceDisk(original.disk.copy())
  original.changeSettings([seeds, `node.movedFrom=${moved.address}`])
  await run(cluster, original)
  assertMembers(cluster)
})
