import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Node } from '../../../server/node/node.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { bodiesIn } from '../../simulator/world/sent-messages.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../simulator/world/sim-node.ts'
import { listPage } from '../../support/list-page.ts'

const body = { value: Buffer.from('x'), contentType: 'text/plain', meta: [] }
const keys = Array.from({ length: 40 }, (_, i) => `key-${i}`)
/** After this time, a node that has restarted is no longer warming. */
const warmMs = 15_000

/** Starts a cluster in which no read asks more replicas than it needs. */
async function start(nodes: number, more: readonly string[] = [], regions: string[] | null = null) {
  const settings = ['readRepair.mode=off', ...more]
  const latencyMs = { minMs: 0.2, maxMs: 0.3 }
  const places = regions === null ? {} : { regions }
  const cluster = new SimCluster({ seed: 1, nodes, settings, latencyMs, ...places })
  assert.ok(await cluster.start())
  await cluster.time.advance(warmMs)
  return cluster
}

function hostOf(cluster: SimCluster, id: string): SimNode {
  const host = cluster.nodes.find((one) => one.id === id)
  assert.ok(host)
  return host
}

function othersOf(cluster: SimCluster) {
  return cluster.nodes.flatMap(({ id, node }) => (id === 'n3' || node === null ? [] : [node]))
}

/** Runs the work, and counts the requests that n3 gets meanwhile, by kind. */
async function requestsToN3(cluster: SimCluster, work: () => Promise<unknown>) {
  const counts = { reads: 0, listings: 0, forwarded: 0, writes: 0 }
  cluster.network.onReceive = (_from, to, bytes, about) => {
    if (to !== 'n3') return
    for (const { kind } of bodiesIn(bytes, about)) {
      if (kind === 'read') counts.reads++
      if (/^(list|digest)Keys$/.test(kind)) counts.listings++
      if (['coordinateRead', 'stamp', 'coordinate'].includes(kind)) counts.forwarded++
      if (kind === 'replicate') counts.writes++
    }
  }
  await cluster.settle(work())
  await cluster.time.advance(100)
  cluster.network.onReceive = null
  return counts
}

/** Reads, writes and lists through every node but n3. */
async function useOthers(cluster: SimCluster): Promise<void> {
  for (const node of othersOf(cluster)) {
    for (const key of keys) {
      await node.data.get('b', key, {})
      await node.data.put('other', `${node.id}-${key}`, body)
    }
    await listPage(node, 'b')
  }
}

/** Writes the keys that n1 coordinates itself, so that the other nodes learn only from n1 what n3 has missed. */
async function writeKeys(cluster: SimCluster): Promise<void> {
  const { data, replicasOf } = cluster.nodeAt(0)
  for (const key of keys.filter((one) => replicasOf(data.checkKey('b', one)).includes('n1')))
    await cluster.settle(data.put('b', key, body))
}

/** Holds back the hints that the node delivers, until the result is called. */
function holdHints({ relays }: Node): () => void {
  const send = relays.send.bind(relays)
  const held: Parameters<typeof send>[] = []
  relays.send = (to, options) =>
    options.cause === 'hint' ? void held.push([to, options]) : send(to, options)
  return () => {
    relays.send = send
    for (const [to, options] of held) send(to, options)
  }
}

/** Stops n3 during `outage`, and waits until it is warm again. It gets no hints and no rounds until the result is called. */
async function restartN3(cluster: SimCluster, outage: (n3: SimNode) => Promise<void> | void) {
  const n3 = hostOf(cluster, 'n3')
  const others = othersOf(cluster)
  const releases = others.map(holdHints)
  for (const { repair } of others) await cluster.settle(repair.service.pause())
  n3.crash()
  await cluster.time.advance(5000)
  await outage(n3)
  cluster.onNodeUp = ({ node }) => void node?.repair.service.pause()
  void n3.start()
  // Clients keep the links in use. After an idle time, a read would first ask n3 whether it holds hints.
  for (let ms = 0; ms < warmMs; ms += 1000) {
    for (const { peers } of others) peers.noteClient()
    await cluster.time.advance(1000)
  }
  return async () => {
    for (const release of releases) release()
    for (const { repair } of [...others, cluster.nodeAt(2)])
      await cluster.settle(repair.service.resume())
    await cluster.time.advance(30_000)
  }
}

/** Checks that n3 gets its writes and nothing else, and that it is asked again after `heal`. */
async function expectLastChoice(cluster: SimCluster, heal: () => Promise<void>): Promise<void> {
  const { replicasOf } = cluster.nodeAt(0)
  const writes = othersOf(cluster)
    .flatMap(({ id }) =>
      keys.map((key) => keyOf(Buffer.from('other'), Buffer.from(`${id}-${key}`)))
    )
    .filter((key) => replicasOf(key).includes('n3')).length

  const during = await requestsToN3(cluster, () => useOthers(cluster))
  assert.deepEqual(during, { reads: 0, listings: 0, forwarded: 0, writes })
  for (const { health } of othersOf(cluster)) assert.equal(health.stateOf('n3'), 'healthy')

  await heal()
  const after = await requestsToN3(cluster, () => useOthers(cluster))
  assert.ok(after.reads > 0 && after.listings > 0, JSON.stringify(after))
  assert.equal(after.forwarded > 0, cluster.nodes.length > 3)
}

for (const [what, nodes, settings] of [
  ['hints wait for it among three nodes', 3, []],
  ['hints wait for it among four nodes', 4, []],
  ['it lacks writes because hints are off', 4, ['hints.enabled=false']],
  ['it lacks writes that exceeded the limit of hints', 4, ['hints.maxBytesPerTarget=0']]
] as const) {
  test(`a node is the last choice while ${what}`, async () => {
    const cluster = await start(nodes, settings)
    await expectLastChoice(cluster, await restartN3(cluster, () => writeKeys(cluster)))
  })
}

test('a node is the last choice until its empty disk has been repaired', async () => {
  const cluster = await start(4)
  await writeKeys(cluster)
  await expectLastChoice(cluster, await restartN3(cluster, (n3) => n3.replaceDisk(new Map())))
})

test('a node that has missed nothing is the last choice for reads only while it is warming', async () => {
  const cluster = await start(3)
  const n3 = hostOf(cluster, 'n3')
  n3.crash()
  void n3.start()
  const isWarming = () =>
    othersOf(cluster).every(({ health }) => health.stateOf('n3') === 'warming')
  assert.ok(await cluster.time.runUntil(isWarming, warmMs))
  assert.equal((await requestsToN3(cluster, () => useOthers(cluster))).reads, 0)
  await cluster.time.advance(warmMs)
  assert.ok((await requestsToN3(cluster, () => useOthers(cluster))).reads > 0)
})

test('a node that is catching up is asked if the quorum needs it', async () => {
  const cluster = await start(3)
  await restartN3(cluster, () => writeKeys(cluster))
  const { data } = cluster.nodeAt(0)
  const all = await requestsToN3(cluster, () => data.get('b', 'key-0', { r: 'all' }))
  hostOf(cluster, 'n2').crash()
  const quorum = await requestsToN3(cluster, () => data.get('b', 'key-1', {}))
  assert.deepEqual([all.reads, quorum.reads], [1, 1])
})

test('a node that is catching up reads the writes that only it has', async () => {
  const cluster = await start(3)
  await restartN3(cluster, () => writeKeys(cluster))
  const { data, relays } = cluster.nodeAt(2)
  relays.send = () => {}
  await cluster.settle(data.put('b', 'new', { ...body, w: 1 }))
  assert.equal((await cluster.settle(data.get('b', 'new', { r: 1 }))).state, 'found')
})

test('a node that is catching up is asked before a replica in another region', async () => {
  const cluster = await start(3, ['replication.regions=eu=2,us=1'], ['eu', 'us', 'eu'])
  await restartN3(cluster, () => writeKeys(cluster))
  const { data } = cluster.nodeAt(0)
  assert.equal((await requestsToN3(cluster, () => data.get('b', 'key-0', { r: 2 }))).reads, 1)
})

test('no node of a healthy busy cluster is catching up', async () => {
  const cluster = await start(4, ['repair.intervalMs=500'])
  const nodes = cluster.nodes.map((_, i) => cluster.nodeAt(i))
  for (let turn = 0; turn < 100; turn++) {
    const puts = nodes.map(({ id, data }) => data.put('b', `${id}-${turn}`, body))
    await cluster.time.advance(20)
    await cluster.settle(Promise.all(puts))
    for (const { health } of nodes) assert.ok(!nodes.some(({ id }) => health.isCatchingUp(id)))
  }
})
