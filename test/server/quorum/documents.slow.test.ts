import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { inspectKey } from '../../../server/admin/key-inspection.ts'
import type { WriteRequest } from '../../../server/data/data-request.ts'
import type { Node } from '../../../server/node/node.ts'
import { parseOperations } from '../../../storage/documents/patch.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../simulator/world/sim-node.ts'

const settings = ['repair.intervalMs=1000', 'tombstones.graceMs=0', 'cluster.heartbeatMs=500']
const increment = (by = 1) => ({ op: 'increment', path: '/n', by })

async function start(nodes = 3, regions?: readonly string[], more: string[] = []) {
  const placement = regions
    ? { regions, settings: [...settings, 'replication.regions=eu=2,us=2'] }
    : { settings: [...settings, ...more] }
  const cluster = new SimCluster({ seed: 1, nodes, ...placement })
  assert.ok(await cluster.start())
  cluster.nodeAt(0).cluster.setBucket('d', { type: 'crdt', ttlSeconds: null, r: null, w: null })
  await cluster.time.advance(5000)
  return cluster
}

function patch(node: Node, ops: object[], request: WriteRequest & { ttlSeconds?: number } = {}) {
  return node.data.patch('d', 'k', { ...request, operations: parseOperations(ops) })
}

async function read(cluster: SimCluster, index = 0, key = 'k'): Promise<unknown> {
  const [version] = (await cluster.settle(cluster.nodeAt(index).data.get('d', key, {}))).siblings
  return version?.value ? JSON.parse(Buffer.from(version.value).toString()) : null
}

async function rowsOf(cluster: SimCluster) {
  const node = cluster.nodeAt(0)
  const inspected = inspectKey(node, node.data.checkKey('d', 'k'), 'all')
  return (await cluster.settle(inspected)).replicas.map(({ versions }) => versions)
}

/** Runs `work` on one node while the other two are down. */
async function alone(cluster: SimCluster, index: number, work: (node: Node) => Promise<unknown>) {
  for (const [i, host] of cluster.nodes.entries()) if (i !== index) host.crash()
  if (cluster.nodes[index]?.node === null) void cluster.nodes[index].start()
  await cluster.time.advance(10_000)
  await cluster.settle(work(cluster.nodeAt(index)))
}

async function startAll(cluster: SimCluster) {
  for (const host of cluster.nodes) if (host.node === null) void host.start()
  await cluster.time.advance(30_000)
}

/** Kills and starts the nodes in turn, and increments through each. Returns the bytes of the state after each patch. */
async function restartAndIncrement(cluster: SimCluster, times: number): Promise<number[]> {
  const sizes: number[] = []
  for (let i = 0; i < times; i++) {
    cluster.nodes[i % 3]?.crash()
    void cluster.nodes[i % 3]?.start()
    await cluster.time.advance(8000)
    await cluster.settle(patch(cluster.nodeAt(i % 3), [increment()], { w: 'all' }))
    sizes.push((await rowsOf(cluster))[0]?.[0]?.bytes ?? 0)
  }
  return sizes
}

describe('documents in a cluster', () => {
  it('adds up concurrent increments through all nodes, which share versions', async () => {
    const cluster = await start(5)
    const patches = Array.from({ length: 500 }, (_, i) =>
      patch(cluster.nodeAt(i % 5), [increment()])
    )
    const replies = await cluster.settle(Promise.all(patches))
    assert.deepEqual(await read(cluster), { n: 500 })
    assert.ok(new Set(replies.map(({ etag }) => etag)).size < 100)
    assert.ok(new Set(replies.map(({ view }) => view?.siblings)).size < 100, 'and their joins')
  })

  it('adds up 10,000 increments from both sides of a cut between regions', async () => {
    const cluster = await start(4, ['eu', 'eu', 'us', 'us'])
    const pairs = ['n1', 'n2'].flatMap((eu) => ['n3', 'n4'].map((us) => [eu, us] as const))
    for (const pair of pairs) cluster.network.cut(...pair)
    await cluster.time.advance(5000)
    for (let round = 0; round < 25; round++) {
      const one = (_: unknown, i: number) =>
        patch(cluster.nodeAt(i % 4), [increment()], { w: 'local_quorum' })
      await cluster.settle(Promise.all(Array.from({ length: 400 }, one)))
    }
    for (const pair of pairs) cluster.network.heal(...pair)
    await cluster.time.advance(30_000)
    for (const index of [0, 3]) assert.deepEqual(await read(cluster, index), { n: 10_000 })
  })

  it('accepts increments on a fallback while all replicas are down', async () => {
    const cluster = await start(5)
    await cluster.settle(patch(cluster.nodeAt(0), [increment(5)], { w: 'all' }))
    const key = cluster.nodeAt(0).data.checkKey('d', 'k')
    const { replicas } = await cluster.settle(inspectKey(cluster.nodeAt(0), key, 'all'))
    for (const host of cluster.nodes)
      if (replicas.some(({ node }) => node === host.id)) host.crash()
    await cluster.time.advance(5000)
    const fallbacks = cluster.nodes.flatMap(({ node }) => node ?? [])
    for (const node of [...fallbacks, ...fallbacks])
      await cluster.settle(patch(node, [increment()]))
    await startAll(cluster)
    assert.deepEqual(await read(cluster), { n: 9 })
  })

  it('applies a patch whole or not at all, also within a group', async () => {
    const cluster = await start()
    const wrong = [increment(100), { op: 'add', path: '/n', value: 1 }]
    const all = [[increment()], [increment()], wrong, [increment()]].map((ops) =>
      patch(cluster.nodeAt(0), ops)
    )
    const outcomes = await cluster.settle(Promise.allSettled(all))
    const codes = outcomes.map((one) => (one.status === 'rejected' ? one.reason.code : null))
    assert.deepEqual(codes, [null, null, 'wrong_type', null])
    assert.deepEqual(await read(cluster), { n: 3 })
  })

  it('deletes only what the context of a client has seen', async () => {
    const cluster = await start()
    const node = cluster.nodeAt(0)
    const add = (value: string) => ({ op: 'add', path: '/s', value })
    const { context } = await cluster.settle(patch(node, [increment(5), add('old')]))
    await cluster.settle(patch(node, [increment(3), add('new')]))
    await cluster.settle(cluster.nodeAt(1).data.delete('d', 'k', { context }))
    assert.deepEqual(await read(cluster), { n: 3, s: ['new'] })
    await cluster.settle(node.data.delete('d', 'k', {}))
    assert.equal(await read(cluster), null)
    await cluster.time.advance(30_000)
    assert.deepEqual(await rowsOf(cluster), [[], [], []], 'the tombstone is collected')
  })

  it('keeps only the increments that a delete has not seen, long after its tombstone is due', async () => {
    const cluster = await start()
    await cluster.settle(
      patch(cluster.nodeAt(0), [increment(5), { op: 'set', path: '/r', value: 'x'.repeat(5000) }], {
        w: 'all'
      })
    )
    await alone(cluster, 0, (node) => patch(node, [increment(3)], { w: 1 }))
    await alone(cluster, 1, (node) => node.data.delete('d', 'k', { w: 1 }))
    await startAll(cluster)
    for (const index of [0, 1, 2]) assert.deepEqual(await read(cluster, index), { n: 3 })
    await cluster.settle(patch(cluster.nodeAt(2), [increment()], { w: 'all' }))
    assert.deepEqual(await read(cluster), { n: 4 })
    assert.deepEqual(
      (await rowsOf(cluster)).map(({ length }) => length),
      [1, 1, 1]
    )
  })

  it('keeps a tombstone for a concurrent state whose only copy is a hint on a node that is down', async () => {
    const cluster = await start(4)
    const key = cluster.nodeAt(0).data.checkKey('d', 'k')
    const { replicas } = await cluster.settle(inspectKey(cluster.nodeAt(0), key, 'all'))
    const isReplica = ({ id }: SimNode) => replicas.some(({ node }) => node === id)
    const [a, b, c] = cluster.nodes.filter(isReplica)
    const holder = cluster.nodes.find((host) => !isReplica(host))
    assert.ok(a?.node && b?.node && c && holder)
    await cluster.settle(patch(a.node, [increment(5)], { w: 'all' }))
    c.crash()
    await cluster.time.advance(10_000)
    // The second replica confirms the row, and misses the write.
    const { peers } = a.node
    const request = peers.request.bind(peers)
    peers.request = (to, channel, body, ...rest) => {
      if (to !== b.id || body.kind === 'read') request(to, channel, body, ...rest)
    }
    await cluster.settle(patch(a.node, [increment(3)], { w: 2 }))
    for (const host of [a, holder]) host.crash()
    a.disk.corrupt(key.id, 'old')
    for (const id of a.disk.rowsOf('h')) a.disk.corrupt(id, 'forget')
    for (const host of [a, c]) void host.start()
    await cluster.time.advance(10_000)
    await cluster.settle(b.node.data.delete('d', 'k', {}))
    await cluster.time.advance(20_000)
    await startAll(cluster)
    assert.deepEqual(await read(cluster), { n: 3 })
  })

  it('keeps the expiry unless a patch names one', async () => {
    const cluster = await start()
    const first = await cluster.settle(
      patch(cluster.nodeAt(0), [increment()], { ttlSeconds: 10, w: 'all' })
    )
    const second = await cluster.settle(patch(cluster.nodeAt(1), [increment()]))
    assert.equal(second.expiresAtMs, first.expiresAtMs)
    await cluster.time.advance(11_000)
    assert.equal(await read(cluster), null)
    assert.equal((await cluster.settle(patch(cluster.nodeAt(1), [increment()]))).expiresAtMs, 0)
    assert.deepEqual(await read(cluster), { n: 1 })
  })

  it('copies a document with its types, and counts a repeated import once', async () => {
    const cluster = await start()
    const { data } = cluster.nodeAt(0)
    await cluster.settle(
      patch(cluster.nodeAt(0), [increment(5), { op: 'add', path: '/o/s', value: 1 }])
    )
    const [state] = (await cluster.settle(data.get('d', 'k', { asState: true }))).siblings
    assert.ok(state?.value)
    const request = { siblings: [{ ...state, value: state.value }], ifPresent: 'replace' } as const
    await cluster.settle(
      Promise.all([0, 1].map((i) => cluster.nodeAt(i).data.set('d', 'copy', request)))
    )
    assert.deepEqual(await read(cluster, 0, 'copy'), { n: 5, o: { s: [1] } })
    await cluster.settle(patch(cluster.nodeAt(0), [increment()]))
    await cluster.settle(data.set('d', 'k', request))
    await cluster.settle(patch(cluster.nodeAt(0), [increment(2)]))
    assert.deepEqual(await read(cluster), { n: 7, o: { s: [1] } })
  })

  it('keeps the patches of an old disk that is cut off, restarts, and has a clock that is behind', async () => {
    const cluster = await start()
    const [host] = cluster.nodes
    assert.ok(host)
    await restartAndIncrement(cluster, 6)
    const oldDisk = host.disk.copy()
    await restartAndIncrement(cluster, 12)
    for (const peer of ['n2', 'n3']) cluster.network.cut('n1', peer)
    host.reboot()
    host.rollBackDisk(oldDisk)
    host.jumpClock(-3_600_000)
    for (let i = 0; i < 2; i++) {
      host.crash()
      await startAll(cluster)
      await cluster.settle(patch(cluster.nodeAt(0), [increment()], { w: 1 }))
    }
    for (const peer of ['n2', 'n3']) cluster.network.heal('n1', peer)
    await cluster.time.advance(30_000)
    assert.deepEqual(await read(cluster), { n: 20 })
  })

  for (const deleted of ['their object', 'the key']) {
    it(`takes new counters at once after a delete of ${deleted} has made room`, async () => {
      const cluster = await start(3, undefined, ['limits.maxValueBytes=16384'])
      const node = cluster.nodeAt(0)
      for (let turn = 0; turn < 5; turn++) {
        const ops = Array.from({ length: 150 }, (_, i) => [
          { op: 'increment', path: `/o/${turn}-${i}/n` },
          { op: 'add', path: '/o/s', value: `${turn}-${i}` }
        ])
        await cluster.settle(patch(node, ops.flat()))
        if (deleted === 'the key') await cluster.settle(node.data.delete('d', 'k', {}))
        else await cluster.settle(patch(node, [{ op: 'delete', path: '/o' }]))
      }
    })
  }

  const restarts = Number(process.env['DOCUMENT_RESTARTS'] ?? 24)
  it(`does not grow with ${restarts} restarts`, async (t) => {
    const cluster = await start()
    const early = Math.max(...(await restartAndIncrement(cluster, 12)))
    const late = Math.max(...(await restartAndIncrement(cluster, restarts - 12)))
    t.diagnostic(`at most ${early} bytes in the first 12 restarts, and ${late} afterwards`)
    assert.deepEqual(await read(cluster), { n: restarts })
    assert.ok(late < early + 50)
  })
})

it('a patch that waits for its group is forwarded if its node is no replica any more', async (t) => {
  const cluster = await start()
  const node = cluster.nodeAt(0)
  const { ring } = node.cluster
  const writes = t.mock.method(node.requests.writes, 'write')
  const patches = Promise.allSettled([1, 2].map((by) => patch(node, [increment(by)])))
  // Both patches reach their group before any simulated time passes.
  for (let i = 0; i < 100; i++) await Promise.resolve()
  assert.equal(writes.mock.callCount(), 2)
  t.mock.method(ring, 'replicas', () => ring.memberIds.filter((id) => id !== node.id))
  await cluster.settle(patches)
  for (const { result } of writes.mock.calls) assert.notEqual((await result)?.coordinator, node.id)
  assert.deepEqual(await read(cluster, 1), { n: 3 })
})

it('the reply to a patch shows no field that has expired by the clock of its coordinator', async (t) => {
  const cluster = await start(4)
  const { replicasOf, data } = cluster.nodeAt(0)
  const replicas = replicasOf(data.checkKey('d', 'k'))
  const index = cluster.nodes.findIndex(({ id }) => !replicas.includes(id))
  const forwarder = cluster.nodeAt(index)
  await cluster.settle(patch(forwarder, [increment(10)], { ttlSeconds: 10, w: 'all' }))
  const beforeExpiryMs = forwarder.clock.now() + 9900
  // A coordinator that is alone writes a delta, so the expired state stays in its row.
  for (const host of cluster.nodes) if (replicas.slice(1).includes(host.id)) host.crash()
  await cluster.time.advance(10_000)
  const lagging = t.mock.method(forwarder.clock, 'now', () => beforeExpiryMs)
  const { view } = await cluster.settle(patch(forwarder, [increment()], { ttlSeconds: 0, w: 1 }))
  lagging.mock.restore()
  const [shown] = view?.siblings ?? []
  assert.deepEqual(JSON.parse(Buffer.from(shown?.value ?? []).toString()), { n: 1 })
  assert.equal(shown?.expiresAtMs, 0)
  await startAll(cluster)
  assert.deepEqual(await read(cluster, index), { n: 1 })
})
