import assert from 'node:assert/strict'
import { it } from 'node:test'
import { AnnealError } from '../../../core/errors.ts'
import type { BucketRecord } from '../../../server/cluster/buckets/bucket-record.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

const count = 3000
const lww = { type: 'lww', ttlSeconds: null, r: null, w: null } as const
const record: BucketRecord = { generation: 1, properties: lww, lastChanges: {} }
// 600 KB in total.
const nameOf = (i: number) => `${i}-`.padEnd(200, 'x')
const buckets = new Map(Array.from({ length: count }, (_, i) => [nameOf(i), record]))

async function clusterWithBuckets({
  diskMs = { min: 0.1, max: 0.5 },
  heartbeatMs = 1000
} = {}): Promise<SimCluster> {
  const cluster = new SimCluster({
    seed: 1,
    nodes: 3,
    diskMs,
    latencyMs: { minMs: 20, maxMs: 30 },
    settings: ['repair.enabled=false', `cluster.heartbeatMs=${heartbeatMs}`]
  })
  assert.ok(await cluster.start())
  cluster.nodeAt(0).cluster.buckets.merge(buckets)
  assert.ok(await cluster.time.runUntil(() => agree(cluster), 200_000))
  return cluster
}

function agree({ nodes }: SimCluster): boolean {
  const digests = nodes.map(({ node }) => String(node?.cluster.table.digest))
  return new Set(digests).size === 1
}

it('a node that was down fetches only the groups of buckets that changed', async () => {
  const cluster = await clusterWithBuckets()
  const [, , third = assert.fail()] = cluster.nodes
  third.crash()
  await cluster.time.advance(5000)
  await cluster.settle(changeBucket(cluster.nodeAt(0), nameOf(7), { ...lww, ttlSeconds: 60 }))
  await cluster.settle(changeBucket(cluster.nodeAt(1), nameOf(8), { type: 'siblings' }))
  let bytes = 0
  cluster.network.onTrace = (line) => {
    bytes += Number(line.slice(line.lastIndexOf(' ')))
  }
  void third.start()
  assert.ok(await cluster.untilReady(60_000))
  assert.ok(await cluster.time.runUntil(() => agree(cluster), 60_000))
  assert.equal(third.node?.cluster.propertiesOf(nameOf(7)).ttlSeconds, 60)
  assert.equal(third.node?.cluster.propertiesOf(nameOf(8)).type, 'siblings')
  assert.ok(bytes < 200_000, `${bytes} bytes`)
})

it('a node with a new disk knows all buckets before it is ready, from messages of bounded size', async () => {
  const cluster = await clusterWithBuckets()
  const [, , third = assert.fail()] = cluster.nodes
  await cluster.settle(third.stop())
  third.replaceDisk(new Map())
  let largest = 0
  cluster.network.onTrace = (line) => {
    largest = Math.max(largest, Number(line.slice(line.lastIndexOf(' '))))
  }
  void third.start()
  assert.ok(await cluster.time.runUntil(() => third.node?.lifecycle.isReady === true, 60_000))
  assert.equal(third.node?.cluster.buckets.size, count)
  assert.ok(largest < 100_000, `${largest} bytes`)
})

it('a round of gossip that fails does not make a node ready without the buckets', async (t) => {
  const cluster = await clusterWithBuckets()
  const [, , third = assert.fail()] = cluster.nodes
  await cluster.settle(third.stop())
  third.replaceDisk(new Map())
  const failures = [0, 1].map((index) =>
    t.mock.method(cluster.nodeAt(index).cluster.table, 'page', () => {
      throw new AnnealError('overloaded', 'no page now')
    })
  )
  void third.start()
  assert.equal(
    await cluster.time.runUntil(() => third.node?.lifecycle.isReady === true, 10_000),
    false
  )
  for (const { mock } of failures) mock.restore()
  assert.ok(await cluster.time.runUntil(() => third.node?.lifecycle.isReady === true, 10_000))
  assert.equal(third.node?.cluster.buckets.size, count)
})

it('a change is acknowledged once a majority has it on disk, and does not wait for the rest', async () => {
  const diskMs = { min: 0.1, max: 0.5 }
  // Rare heartbeats, so that gossip does not spread the change.
  const cluster = await clusterWithBuckets({ diskMs, heartbeatMs: 60_000 })
  diskMs.min = diskMs.max = 2000
  const startedMs = cluster.time.nowMs
  await cluster.settle(changeBucket(cluster.nodeAt(0), 'b', { ttlSeconds: 60 }))
  const tookMs = cluster.time.nowMs - startedMs
  // One local disk write, then one remote.
  assert.ok(tookMs >= 4000 && tookMs < 6000, `${tookMs} ms`)
  diskMs.min = diskMs.max = 1
  cluster.nodes[2]?.crash()
  await cluster.settle(changeBucket(cluster.nodeAt(0), 'b', { ttlSeconds: 1 }))
})

it('a change and the heartbeats after it do not iterate over all buckets', async (t) => {
  const cluster = await clusterWithBuckets()
  await cluster.settle(changeBucket(cluster.nodeAt(0), 'b', lww))
  const { buckets: records } = cluster.nodeAt(0).cluster
  const scans = t.mock.fn(records[Symbol.iterator])
  records[Symbol.iterator] = scans
  await cluster.time.advance(3000)
  assert.equal(scans.mock.callCount(), 0)
})

it('a change through a restored node supersedes the changes that the node has forgotten', async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 3 })
  assert.ok(await cluster.start())
  const forgotten = new Map([
    ['b', { ...record, lastChanges: { ttlSeconds: { version: 5, writer: 'n2' } } }]
  ])
  for (const index of [1, 2]) cluster.nodeAt(index).cluster.buckets.merge(forgotten)
  await cluster.settle(changeBucket(cluster.nodeAt(0), 'b', { ...lww, ttlSeconds: 60 }))
  assert.ok(await cluster.time.runUntil(() => agree(cluster), 60_000))
  assert.equal(cluster.nodeAt(1).cluster.propertiesOf('b').ttlSeconds, 60)
})

it('a change fails as overloaded if the other members are up but too slow', async () => {
  const diskMs = { min: 0.1, max: 0.5 }
  const settings = ['cluster.heartbeatMs=60000', 'http.defaultTimeoutMs=1000']
  const cluster = new SimCluster({ seed: 1, nodes: 3, diskMs, settings })
  assert.ok(await cluster.start())
  await cluster.time.advance(1000)
  diskMs.min = diskMs.max = 2000
  const change = changeBucket(cluster.nodeAt(0), 'b', lww)
  await assert.rejects(cluster.settle(change), { code: 'overloaded' })
})

it('a member with a new disk confirms no change before it has found its cluster', async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 3 })
  const [alone = assert.fail()] = cluster.nodes
  await cluster.settle(alone.start())
  const change = changeBucket(cluster.nodeAt(0), 'b', lww)
  await assert.rejects(cluster.settle(change), { code: 'not_ready' })
})
