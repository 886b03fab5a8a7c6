import assert from 'node:assert/strict'
import { test } from 'node:test'
import { noBytes } from '../../../core/bytes.ts'
import { withoutRegions } from '../../../ring/replication.ts'
import { bucketKind } from '../../../server/cluster/buckets/bucket-kind.ts'
import { defaultProperties } from '../../../server/cluster/buckets/bucket-record.ts'
import { emptyMetadata } from '../../../server/cluster/cluster-metadata.ts'
import { ClusterState } from '../../../server/cluster/cluster-state.ts'
import { answerGossip, pullRecords, pushRecords } from '../../../server/peers/metadata-gossip.ts'
import type { Body } from '../../../server/peers/requests.ts'
import { layoutOf, memberOf } from '../../ring/arbitraries.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import { silentLog } from '../../support/silent-log.ts'
import { memoryTable } from '../cluster/table/memory-table.ts'

const clusterId = 'a'.repeat(32)
const otherId = 'b'.repeat(32)
const value = bucketKind.encode({ generation: 1, properties: defaultProperties, lastChanges: {} })
const records = [{ kind: 'bucket', key: 'b', value }]

/** A node of a cluster from which n3 was removed, or an empty node if `id` is null. */
function nodeOf(selfId: string, id: string | null): ClusterState {
  const options = {
    self: memberOf(selfId),
    ring: { partitions: 1, replication: withoutRegions(3) },
    log: silentLog
  }
  const cluster = new ClusterState(options, memoryTable())
  if (id === null) return cluster
  const all = [memberOf('n1'), memberOf('n2'), memberOf('n3', { state: 'removed' })]
  const members = new Map(all.map((member) => [member.id, member]))
  cluster.merge({ ...emptyMetadata, id, members, layouts: [layoutOf(0, ['n1', 'n2'])] })
  return cluster
}

/** Node n1, as the sender reaches it. */
function n1For(sender: string, n1: ClusterState) {
  return { id: 'n1', ask: (request: Body<'gossip'>) => answerGossip(n1, request, sender) }
}

test('an empty node adopts the metadata with its first pull, and gets the other records with the next', async () => {
  const [n1, n4] = [nodeOf('n1', clusterId), nodeOf('n4', null)]
  n1.setBucket('ours', defaultProperties)
  n4.setBucket('of another cluster', defaultProperties)
  await pullRecords(n4, n1For('n4', n1))
  assert.deepEqual([n4.id, n4.buckets.size, n4.table.hasCaughtUp], [clusterId, 0, false])
  await pullRecords(n4, n1For('n4', n1))
  assert.deepEqual([[...n4.buckets], n4.table.hasCaughtUp], [[...n1.buckets], true])
  await pushRecords(n4, n1For('n4', n1), [n4.metadataRecord])
  assert.deepEqual(n1.table.digest, n4.table.digest)
})

test('a foreign or removed node neither changes the metadata, nor gives or gets another record', async () => {
  for (const [sender, id] of [
    ['n2', otherId],
    ['n3', clusterId]
  ] as const) {
    const [n1, outsider] = [nodeOf('n1', clusterId), nodeOf(sender, id)]
    n1.setBucket('ours', defaultProperties)
    const before = n1.table.digest
    outsider.putMember(memberOf('n9'))
    await pushRecords(outsider, n1For(sender, n1), [outsider.metadataRecord])
    await assert.rejects(pushRecords(outsider, n1For(sender, n1), records), { code: 'not_ready' })
    await pullRecords(outsider, n1For(sender, n1))
    assert.deepEqual(n1.table.digest, before)
    assert.deepEqual([outsider.id, outsider.buckets.size], [id, 0])
    assert.equal(outsider.table.hasCaughtUp, false)
  }
})

test('a pull counts only if it comes to its end with valid records of this cluster', async () => {
  const catchesUpWith = async (fields: Partial<Body<'gossiped'>>) => {
    const cluster = nodeOf('n1', clusterId)
    const page = {
      clusterId,
      records,
      next: '',
      digest: noBytes,
      isPartial: false,
      loss: '',
      ...fields
    }
    await pullRecords(cluster, { id: 'n2', ask: async () => ({ kind: 'gossiped', ...page }) })
    return cluster.table.hasCaughtUp
  }
  assert.equal(await catchesUpWith({}), true)
  assert.equal(await catchesUpWith({ clusterId: otherId }), false)
  assert.equal(await catchesUpWith({ isPartial: true }), false)
  assert.equal(await catchesUpWith({ loss: 'emptied' }), false)
  assert.equal(await catchesUpWith({ clusterId: '' }), false)
  assert.equal(await catchesUpWith({ next: 'the same page again' }), false)
  assert.equal(await catchesUpWith({ records: [{ kind: 'bucket', key: '', value }] }), false)
})

test('a kind of record that only one node knows neither stops gossip nor keeps it going', async (t) => {
  const cluster = new SimCluster({ seed: 1, nodes: 3 })
  assert.ok(await cluster.start())
  const states = [0, 1, 2].map((index) => cluster.nodeAt(index).cluster)
  const newer = cluster.nodeAt(0).cluster
  const unknown = newer.table.register({ ...bucketKind, name: 'unknown' })
  for (const [count, bucket] of ['first', 'second'].entries()) {
    unknown.put(bucket, newer.setBucket(bucket, { ttlSeconds: 5 }))
    const hasSpread = () => states.every(({ buckets }) => buckets.size > count)
    assert.ok(await cluster.time.runUntil(hasSpread, 30_000))
  }
  await cluster.time.runUntil(() => false, 30_000)
  const pages = states.map(({ table }) => t.mock.method(table, 'page').mock)
  await cluster.time.runUntil(() => false, 30_000)
  assert.deepEqual(
    pages.map((page) => page.callCount()),
    [0, 0, 0]
  )
})

for (const disk of ['its own', 'an empty']) {
  test(`a node that starts with ${disk} disk is not ready for as long as its pulls fail`, async (t) => {
    const cluster = new SimCluster({ seed: 1, nodes: 3 })
    assert.ok(await cluster.start())
    const late = cluster.nodes[2] ?? assert.fail()
    await cluster.settle(late.stop())
    if (disk === 'an empty') late.replaceDisk(new Map())
    cluster.nodeAt(0).cluster.setBucket('b', { ...defaultProperties, type: 'lww' })
    assert.ok(await cluster.time.runUntil(() => cluster.nodeAt(1).cluster.buckets.size > 0, 10_000))
    for (const index of [0, 1]) {
      t.mock.method(cluster.nodeAt(index).cluster.table, 'page', () => {
        throw new Error('the page is lost')
      })
    }
    void late.start()
    const isReady = () => late.node?.lifecycle.isReady === true
    assert.equal(await cluster.time.runUntil(isReady, 45_000), false)
    t.mock.restoreAll()
    assert.ok(await cluster.time.runUntil(isReady, 45_000))
    assert.equal(late.node?.cluster.propertiesOf('b').type, 'lww')
  })
}
