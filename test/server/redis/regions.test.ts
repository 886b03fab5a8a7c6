import assert from 'node:assert/strict'
import { test } from 'node:test'
import { changeBucket, dropBucket } from '../../../server/data/change-bucket.ts'
import { redisApiOf } from '../../../server/node/redis-api.ts'
import { OperatedCluster } from '../membership/operated-cluster.ts'

const put = { value: Buffer.from('v'), contentType: 'text/plain', meta: [] }

/** Starts three regions with one node each, which serve their clients alone. The region ap is then cut off. */
async function withoutOneRegion(): Promise<OperatedCluster> {
  const cluster = await OperatedCluster.start({
    keys: 0,
    settings: [
      'replication.regions=eu=1,us=1,ap=1',
      'replication.r=local_quorum',
      'replication.w=local_quorum'
    ],
    settingsOf: { n1: ['node.region=eu'], n2: ['node.region=us'], n3: ['node.region=ap'] }
  })
  const { sim } = cluster
  await sim.settle(changeBucket(cluster.node('n1'), 'redis-0', { type: 'consistent' }))
  await sim.settle(cluster.node('n1').data.put('redis-0', 'old', put))
  for (const id of ['n1', 'n2']) sim.network.cut(id, 'n3')
  await cluster.until('the cut is noticed', () =>
    ['n1', 'n2'].every(
      (id) => !cluster.node(id).peers.isUp('n3') && !cluster.node('n3').peers.isUp(id)
    )
  )
  return cluster
}

test('two of three regions create and flush a database, and the third follows them later', async () => {
  const cluster = await withoutOneRegion()
  const { sim } = cluster
  const [eu, ap] = [cluster.node('n1'), cluster.node('n3')]
  const { buckets } = redisApiOf(eu)
  await sim.settle(buckets.makeConsistent('redis-1'))
  await sim.settle(eu.data.put('redis-1', 'new', put))
  await sim.settle(buckets.empty(['redis-0']))
  sim.network.healAll()
  await cluster.until('ap is back', () => ap.peers.isUp('n1') && ap.peers.isUp('n2'))
  assert.equal((await sim.settle(ap.data.get('redis-1', 'new', {}))).state, 'found')
  assert.equal((await sim.settle(ap.data.get('redis-0', 'old', {}))).state, 'none')
})

test('a region that is cut off does not serve an unused database, which the others may create', async () => {
  const cluster = await withoutOneRegion()
  const ap = cluster.node('n3')
  const refuses = (work: Promise<unknown>) =>
    cluster.sim.settle(assert.rejects(work, { code: 'quorum_unavailable' }))
  await cluster.sim.settle(ap.data.put('other', 'key', put))
  await refuses(ap.data.put('redis-1', 'key', put))
  await refuses(ap.data.put('redis-1', 'key', { ...put, w: 1 }))
  await refuses(ap.data.get('redis-1', 'key', {}))
  await refuses(changeBucket(ap, 'redis-1', { type: 'siblings' }))
})

test('a drop or a new type is refused at once, with the region that may be taking writes', async () => {
  const cluster = await withoutOneRegion()
  const { sim } = cluster
  const eu = cluster.node('n1')
  const startedMs = sim.time.nowMs
  const refusal = {
    code: 'quorum_unavailable',
    message: /the nodes in ap may still be accepting writes .*; the bucket was not changed/
  }
  await sim.settle(assert.rejects(changeBucket(eu, 'other', { type: 'lww' }), refusal))
  await sim.settle(assert.rejects(dropBucket(eu, 'other'), refusal))
  assert.ok(sim.time.nowMs - startedMs < 1000)
})
