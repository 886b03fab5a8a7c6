import assert from 'node:assert/strict'
import { test } from 'node:test'
import { AnnealError } from '../../../core/errors.ts'
import type { BucketProperties } from '../../../server/cluster/buckets/bucket-record.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { Node } from '../../../server/node/node.ts'
import { parseOperations } from '../../../storage/documents/patch.ts'
import { bucketTypes } from '../../../storage/rows/stored-bucket.ts'
import { OperatedCluster } from '../membership/operated-cluster.ts'

/** Every node has measured its buckets again after this time. */
const measuredMs = 2500
const settings = ['tombstones.graceMs=3600000']

async function clusterWith(
  properties: Partial<BucketProperties>,
  initialMembers = 3
): Promise<OperatedCluster> {
  const cluster = await OperatedCluster.start({ initialMembers, keys: 0, settings })
  await cluster.sim.settle(changeBucket(cluster.node('n1'), 'b', properties))
  return cluster
}

/** Gives a key a value, whatever the type of the bucket. */
function write({ data, cluster }: Node, key: string): Promise<unknown> {
  if (cluster.propertiesOf('b').type === 'crdt')
    return data.patch('b', key, { operations: parseOperations([{ op: 'increment', path: '/n' }]) })
  return data.put('b', key, { value: Buffer.alloc(100), contentType: 'a/b', meta: [] })
}

function outcomeOf(work: Promise<unknown>): Promise<string> {
  return work.then(
    () => 'done',
    (thrown: unknown) => AnnealError.from(thrown).code
  )
}

test('a write to a bucket with a quota does not wait for a node that is silent', async () => {
  const cluster = await clusterWith({ maxKeys: 1000 })
  const { sim } = cluster
  await sim.time.advance(10_000)
  sim.network.cut('n1', 'n3')
  const startedMs = sim.time.nowMs
  await sim.settle(write(cluster.node('n1'), 'key'))
  assert.ok(sim.time.nowMs - startedMs < 200, `it took ${sim.time.nowMs - startedMs} ms`)
})

test('all nodes refuse a new key in a bucket that one of them has filled, and the status says so', async () => {
  const cluster = await clusterWith({ maxKeys: 10 }, 5)
  const { sim } = cluster
  const findings = async () => {
    await sim.time.advance(measuredMs)
    const { overview } = await sim.settle(cluster.node('n4').overview.collect())
    return overview.findings.map(({ text }) => text).filter((text) => text.includes('quota'))
  }
  for (let i = 0; i < 8; i++) await sim.settle(write(cluster.node('n1'), `k${i}`))
  assert.deepEqual(await findings(), [])
  await sim.settle(write(cluster.node('n1'), 'k8'))
  assert.deepEqual(await findings(), [
    'bucket "b" is nearly full: it has 9 keys, and its quota is 10 keys'
  ])
  await sim.settle(write(cluster.node('n1'), 'k9'))
  assert.match((await findings()).join(), /^bucket "b" is full/)
  for (const node of cluster.running)
    assert.equal(await sim.settle(outcomeOf(write(node, 'new'))), 'quota_exceeded', node.id)
})

test('a full bucket stays full while some partitions are out of reach, and deletes still make room', async () => {
  const cluster = await OperatedCluster.start({
    initialMembers: 3,
    keys: 0,
    settings: [...settings, 'replication.n=1']
  })
  const { sim } = cluster
  const node = cluster.node('n1')
  await sim.settle(changeBucket(node, 'b', { maxKeys: 30 }))
  const keys = Array.from({ length: 30 }, (_, i) => `k${i}`)
  await sim.settle(Promise.all(keys.map((key) => write(node, key))))
  await sim.time.advance(measuredMs)
  await cluster.kill('n3')
  const near = keys.find((key) =>
    node.cluster.ring.replicas(node.partitionOf(node.data.checkKey('b', key))).includes('n1')
  )
  assert.ok(near)
  const outcomeLater = async () => {
    await sim.time.advance(2 * measuredMs)
    return sim.settle(outcomeOf(write(node, near)))
  }
  assert.equal(await outcomeLater(), 'quota_exceeded')
  await sim.settle(node.data.delete('b', near, {}))
  assert.equal(await outcomeLater(), 'done')
  assert.equal(await outcomeLater(), 'quota_exceeded')
})

for (const type of bucketTypes) {
  test(`a full ${type} bucket takes only deletes, also while a node is down`, async () => {
    const cluster = await clusterWith({ type, maxKeys: 2 })
    const { sim } = cluster
    const node = cluster.node('n1')
    for (const key of ['a', 'b']) await sim.settle(write(node, key))
    await cluster.kill('n3')
    await sim.time.advance(measuredMs)
    for (const key of ['new', 'a'])
      assert.equal(await sim.settle(outcomeOf(write(node, key))), 'quota_exceeded')
    for (const key of ['absent', 'a', 'b']) await sim.settle(node.data.delete('b', key, {}))
    await sim.time.advance(measuredMs)
    await sim.settle(write(node, 'new'))
  })

  test(`expired keys leave the quota of a ${type} bucket while a node is down`, async () => {
    const cluster = await clusterWith({ type, maxKeys: 2, ttlSeconds: 30 })
    const { sim } = cluster
    await cluster.kill('n3')
    for (const key of ['a', 'b']) await sim.settle(write(cluster.node('n1'), key))
    await sim.time.advance(measuredMs)
    assert.equal(await sim.settle(outcomeOf(write(cluster.node('n1'), 'c'))), 'quota_exceeded')
    await sim.time.advance(45_000)
    for (const node of cluster.running) await sim.settle(write(node, `after-${node.id}`))
  })
}
