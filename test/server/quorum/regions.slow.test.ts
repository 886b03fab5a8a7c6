import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { partitionOf } from '../../../ring/ring-position.ts'
import type { Node } from '../../../server/node/node.ts'
import { beginDrain, stopNode } from '../../../server/node/node.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../simulator/world/sim-node.ts'

const put = { contentType: 'text/plain', meta: [], value: Buffer.from('x') }

async function startOf(replicas: string, regions: readonly string[]): Promise<SimCluster> {
  const settings = ['repair.enabled=false', `replication.regions=${replicas}`]
  const cluster = new SimCluster({ seed: 1, nodes: regions.length, regions, settings })
  assert.equal(await cluster.start(), true, 'the cluster gets ready')
  return cluster
}

it('a region without nodes is reported as a shortage, however many members the others have', async () => {
  const cluster = await startOf('eu=1,us=1', ['eu', 'eu', 'eu'])
  assert.match(
    up(cluster.nodes[0] ?? assert.fail()).requests.shortage() ?? '',
    /a quorum is 2 replicas/
  )
})

function up({ node }: SimNode): Node {
  assert.ok(node)
  return node
}

/** Finds a key and a non-replica node in a different region from the key's first replica. */
function placesIn(cluster: SimCluster) {
  const [asked] = cluster.nodes
  assert.ok(asked)
  const { ring } = up(asked).cluster
  const node = (id: string | undefined) => cluster.nodes.find((other) => other.id === id)
  const regionOf = (id: string | undefined) => up(asked).cluster.member(id ?? '')?.region
  for (let i = 0; ; i++) {
    const { ringPosition } = keyOf(Buffer.from('b'), Buffer.from(`k${i}`))
    const replicas = ring.replicas(partitionOf(ringPosition, ring.partitions))
    const [far, near] = replicas.map(node)
    if (replicas.includes(asked.id) || regionOf(far?.id) === regionOf(asked.id)) continue
    assert.ok(near && far)
    return { key: `k${i}`, asked, near, far }
  }
}

async function down(cluster: SimCluster, gone: SimNode): Promise<void> {
  gone.crash()
  const noticed = () => cluster.nodes.every(({ node }) => node?.peers.isUp(gone.id) !== true)
  assert.equal(await cluster.time.runUntil(noticed, 60_000), true)
}

async function stop(cluster: SimCluster): Promise<void> {
  for (const { node } of cluster.nodes) if (node !== null) await cluster.settle(stopNode(node))
}

describe('local quorums', () => {
  it('use the region of the node that received the request, not of the coordinator', async () => {
    const cluster = await startOf('eu=1,us=1', ['eu', 'eu', 'us', 'us'])
    const { key, asked, near, far } = placesIn(cluster)
    const local = { ...put, w: 'local_quorum', sloppy: false } as const
    const write = () => cluster.settle(up(asked).data.put('b', key, local))
    const { coordinator } = await write()
    assert.equal(coordinator, near.id, 'although it comes second in the ring')
    await down(cluster, far)
    assert.equal((await write()).coordinator, near.id)
    far.start()
    assert.equal(await cluster.untilReady(60_000), true)
    await down(cluster, near)
    const details = { needed: 1, answered: 0, asked: 1, down: [near.id], stored: false }
    await assert.rejects(write(), { code: 'quorum_unavailable', details })
    await stop(cluster)
  })

  it('do not wait for a hanging replica if the region has another', async () => {
    const cluster = await startOf('eu=3,us=3', ['eu', 'eu', 'eu', 'us', 'us', 'us'])
    const [first, second] = cluster.nodes
    assert.ok(first && second)
    const { data } = up(first)
    const names = Array.from({ length: 20 }, (_, i) => `k${i}`)
    for (const name of names) await cluster.settle(data.put('b', name, { ...put, w: 'all' }))
    const read = (name: string) => data.get('b', name, { r: 'local_quorum' })
    for (let i = 0; i < 200; i++) await cluster.settle(read(`k${i % 20}`))
    second.pause()
    const beganMs = cluster.time.nowMs
    await cluster.settle(Promise.all(names.map(read)))
    assert.ok(cluster.time.nowMs - beganMs < 500, `${cluster.time.nowMs - beganMs} ms`)
    second.resume()
    await stop(cluster)
  })

  it('report the numbers of their region when they fail', async () => {
    const cluster = await startOf('eu=2,us=2', ['eu', 'eu', 'us', 'us'])
    const [first, second, third] = cluster.nodes
    assert.ok(first && second && third)
    await down(cluster, second)
    const details = { needed: 2, answered: 1, asked: 2, down: [second.id] }
    const missed = { code: 'quorum_unavailable', details }
    const notStored = { ...missed, details: { ...details, stored: false } }
    const { data } = up(first)
    const local = { w: 'local_quorum', r: 'local_quorum' } as const
    await assert.rejects(cluster.settle(data.put('b', 'k', { ...put, ...local })), notStored)
    await assert.rejects(cluster.settle(data.get('b', 'k', local)), missed)
    const each = { ...put, w: 'each_quorum' } as const
    await assert.rejects(cluster.settle(up(third).data.put('b', 'k', each)), notStored)
    await cluster.settle(up(third).data.put('b', 'k', { ...put, ...local }))
    await stop(cluster)
  })
})

/** Puts the `near` nodes 100 ms away from all others. */
function farApart(cluster: SimCluster, near: readonly SimNode[]): void {
  for (const { id } of near) {
    for (const other of cluster.nodes) {
      if (!near.includes(other)) cluster.network.setLatency(id, other.id, { minMs: 50, maxMs: 50 })
    }
  }
}

describe('another region', () => {
  it('does not delay reads that local replicas can answer', async () => {
    const settings = ['repair.enabled=false']
    const regions = ['eu', 'eu', 'us']
    const cluster = new SimCluster({ seed: 1, nodes: 3, regions, settings })
    farApart(cluster, cluster.nodes.slice(0, 2))
    assert.equal(await cluster.start(), true)
    const { data } = cluster.nodeAt(0)
    for (let i = 0; i < 20; i++) {
      await cluster.settle(data.put('b', `k${i}`, put))
      // The first read of a partition after a start waits for all replicas.
      await cluster.settle(data.get('b', `k${i}`, {}))
      const beganMs = cluster.time.nowMs
      await cluster.settle(data.get('b', `k${i}`, {}))
      assert.ok(cluster.time.nowMs - beganMs < 50, `k${i}: ${cluster.time.nowMs - beganMs} ms`)
    }
    await stop(cluster)
  })

  it('does not coordinate writes that have a local replica', async () => {
    const cluster = await startOf('eu=1,us=1', ['eu', 'eu', 'us', 'us'])
    const { key, asked, near } = placesIn(cluster)
    const { coordinator } = await cluster.settle(up(asked).data.put('b', key, put))
    assert.equal(coordinator, near.id)
    await stop(cluster)
  })

  it('coordinates them if the local replica is stopping', async () => {
    const cluster = await startOf('eu=1,us=1', ['eu', 'eu', 'us', 'us'])
    const { key, asked, near, far } = placesIn(cluster)
    beginDrain(up(near))
    await cluster.time.runUntil(() => up(asked).health.stateOf(near.id) === 'stopping', 1000)
    const writing = up(asked).data.put('b', key, { ...put, w: 1 })
    near.crash()
    assert.equal((await cluster.settle(writing)).coordinator, far.id)
    await stop(cluster)
  })
})
