import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { partitionOf } from '../../../ring/ring-position.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { Node } from '../../../server/node/node.ts'
import type { PeerRequestKind } from '../../../server/peers/requests.ts'
import { failuresWhileSilent, silences } from '../../simulator/faults/silent-node.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../simulator/world/sim-node.ts'
import { storedRow } from '../../simulator/world/stored-row.ts'

const putOf = (text: string) => ({ contentType: 'text/plain', meta: [], value: Buffer.from(text) })
const nodeOf = (host: SimNode | undefined) => host?.node ?? assert.fail('the node is down')

/** Starts five nodes. `first` is the replica of b/k to which `outsider` forwards writes. */
async function fiveNodes(settings: readonly string[] = []) {
  const cluster = new SimCluster({ seed: 1, nodes: 5, partitions: 8, settings })
  assert.ok(await cluster.start())
  await cluster.time.advance(3000)
  const { data, cluster: state, store } = cluster.nodeAt(0)
  await cluster.settle(data.get('b', 'k', { r: 'all' }))
  await cluster.settle(store.written())
  const key = data.checkKey('b', 'k')
  const ids = state.ring.replicas(partitionOf(key.ringPosition, cluster.partitions))
  const replicas = ids.flatMap((id) => cluster.nodes.filter((node) => node.id === id))
  const [first = assert.fail()] = replicas
  const outsider = nodeOf(cluster.nodes.find((node) => !replicas.includes(node)))
  const others = cluster.nodes.filter((node) => node !== first)
  const values = async () => {
    const { siblings } = await cluster.settle(outsider.data.get('b', 'k', { r: 'all' }))
    return siblings.map(({ value }) => String(value))
  }
  return { cluster, key, replicas, first, others, outsider, values }
}

/** Injects a fault just before the node sends its first request of a kind. */
function before(kind: PeerRequestKind, { peers }: Node, fault: () => void): void {
  const request = peers.request.bind(peers)
  peers.request = (to, channel, body, ...rest) => {
    if (body.kind === kind) {
      peers.request = request
      fault()
    }
    request(to, channel, body, ...rest)
  }
}

const faultsAtSteps = (['pause', 'crash'] as const).flatMap((fault) =>
  (['stamp', 'coordinate'] as const).map((step) => ({ fault, step }))
)

for (const { fault, step } of faultsAtSteps) {
  it(`a write succeeds after a ${fault} of the replica that is asked to ${step} it`, async () => {
    const { cluster, first, outsider, values } = await fiveNodes()
    before(step, outsider, () => first[fault]())
    const { coordinator } = await cluster.settle(outsider.data.put('b', 'k', putOf('one')))
    assert.notEqual(coordinator, first.id)
    first.resume()
    void first.start()
    await cluster.time.advance(10_000)
    assert.deepEqual(await values(), ['one'])
  })
}

it('a write that reaches its coordinators too late is a timeout, and blames no overload', async () => {
  const { cluster, replicas, outsider, values } = await fiveNodes()
  // Each coordinator reads the write after its deadline, and refuses it at once.
  for (const { id } of replicas) {
    cluster.network.setLatency(outsider.selfId, id, { minMs: 5, maxMs: 5 })
  }
  const writing = outsider.data.put('b', 'k', { ...putOf('one'), timeoutMs: 1 })
  await cluster.settle(assert.rejects(writing, { code: 'timeout', details: { stored: false } }))
  assert.deepEqual(await values(), [])
})

describe('no request through the other nodes fails while one node', () => {
  for (const [what, silence] of Object.entries(silences)) {
    it(what, async () => {
      const { cluster, first } = await fiveNodes()
      assert.deepEqual(await failuresWhileSilent(cluster, first, silence, 35), [])
    })
  }
})

describe('a write whose first coordinator stores it and cannot say so', () => {
  async function writeTwice(
    settings: readonly string[] = [],
    type: 'siblings' | 'lww' = 'siblings'
  ) {
    const nodes = await fiveNodes(settings)
    const { cluster, first, others, outsider } = nodes
    const properties = { type, ttlSeconds: null, r: null, w: null }
    await cluster.settle(changeBucket(outsider, 'b', properties))
    await cluster.time.advance(100)
    const key = outsider.data.checkKey('b', 'k')
    before('replicate', nodeOf(first), () => {
      for (const { id } of others) cluster.network.cutOneWay(first.id, id)
      for (const { id } of nodes.replicas.slice(1)) cluster.network.cutOneWay(id, first.id)
    })
    const reply = await cluster.settle(outsider.data.put('b', 'k', putOf('one')))
    assert.notEqual(reply.coordinator, first.id)
    assert.notEqual(storedRow(nodeOf(first).store, key), null)
    const heal = async (ms = 10_000) => {
      cluster.network.healAll()
      await cluster.time.advance(ms)
    }
    return { ...nodes, key, reply, heal }
  }

  for (const type of ['siblings', 'lww'] as const) {
    it(`shows once, with the ETag of its reply, in a bucket with ${type}`, async () => {
      const { cluster, outsider, reply, heal } = await writeTwice([], type)
      await heal()
      const read = { r: 'all', context: reply.context } as const
      assert.equal((await cluster.settle(outsider.data.get('b', 'k', read))).etag, reply.etag)
    })

    it(`does not return after it was overwritten, in a bucket with ${type}`, async () => {
      const { cluster, outsider, reply, heal, values } = await writeTwice([], type)
      await cluster.settle(outsider.data.put('b', 'k', { ...putOf('two'), context: reply.context }))
      await heal()
      assert.deepEqual(await values(), ['two'])
    })
  }

  it('is overwritten through the first coordinator, which has only its own copy', async () => {
    const { cluster, first, others, reply, heal, values } = await writeTwice([
      'hints.enabled=false'
    ])
    for (const { id } of others) cluster.network.cutOneWay(id, first.id)
    const put = { ...putOf('two'), context: reply.context, w: 1 }
    await cluster.settle(nodeOf(first).data.put('b', 'k', put))
    await heal()
    assert.deepEqual(await values(), ['two'])
  })

  it('does not return after it was deleted, and is collected with the tombstone', async () => {
    const settings = ['tombstones.graceMs=0', 'repair.intervalMs=2000']
    const { cluster, outsider, replicas, key, heal, values } = await writeTwice(settings)
    await cluster.settle(outsider.data.delete('b', 'k', {}))
    await heal()
    assert.deepEqual(await values(), [])
    const isCollected = () => replicas.every((host) => storedRow(nodeOf(host).store, key) === null)
    assert.ok(await cluster.time.runUntil(isCollected, 600_000))
    assert.deepEqual(await values(), [])
    assert.ok(replicas.every((host) => nodeOf(host).replica.quarantine.count === 0))
  })

  it('does not return if a client overwrote the first copy before the second attempt', async () => {
    const { cluster, first, replicas, outsider, values } = await fiveNodes()
    before('coordinate', outsider, () => cluster.network.cutOneWay(first.id, outsider.id))
    const writing = outsider.data.put('b', 'k', putOf('one'))
    await cluster.time.advance(30)
    const { data } = nodeOf(replicas[1])
    const { context } = await cluster.settle(data.get('b', 'k', {}))
    await cluster.settle(data.put('b', 'k', { ...putOf('two'), context: context ?? '' }))
    await cluster.settle(writing)
    cluster.network.healAll()
    assert.deepEqual(await values(), ['two'])
  })
})
