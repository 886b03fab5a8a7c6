import assert from 'node:assert/strict'
import { test } from 'node:test'
import { sumOf } from '../../../core/lists.ts'
import type { QuorumSpec } from '../../../ring/replication.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import { OperatedCluster } from './operated-cluster.ts'

const us = ['n4', 'n5', 'n6']
const first = ['n1', 'n2', 'n3']
const naming = { set: { n1: { region: 'eu' } } }
const adding = { join: us, replicas: { eu: 3, us: 3 } }

/** Three members without a region, and three nodes in `us` that wait to join. All have `replication.n`. */
async function withWaitingRegion(keys = 40) {
  const settingsOf = Object.fromEntries(us.map((id) => [id, ['node.region=us']]))
  const cluster = await OperatedCluster.start({ keys, settingsOf })
  await cluster.startNodes(...us)
  return cluster
}

async function withTwoRegions() {
  const cluster = await withWaitingRegion()
  await cluster.commit({ ...naming, ...adding }, { force: true })
  await cluster.settled()
  return cluster
}

function write(cluster: OperatedCluster, id: string, w: QuorumSpec) {
  const request = { value: Buffer.from('v'), contentType: 'text/plain', meta: [], w }
  return cluster.sim.settle(cluster.node(id).data.put('other', `${id} ${w}`, request))
}

test('the plan warns of a node from another region in a cluster without regions', async () => {
  const cluster = await withWaitingRegion(0)
  const { warnings } = await cluster.plan({ join: ['n4'] })
  assert.match(warnings.join(), /n4 is in the region "us", but the cluster has no regions/)
  await assert.rejects(cluster.plan({ replicas: { eu: 3, us: 1 } }), /name it first/)
})

test('a region without nodes is not added, even by force', async () => {
  const cluster = await withWaitingRegion(0)
  const commit = cluster.commit({ ...naming, replicas: { eu: 3, us: 3 } }, { force: true })
  await assert.rejects(commit, /the new region us would have no node/)
})

test('naming the region moves no row, and a node without a region then joins it', async () => {
  const cluster = await OperatedCluster.start({ initialMembers: 4, keys: 10 })
  const twoNames = { set: { n1: { region: 'eu' }, n2: { region: 'us' } } }
  await assert.rejects(cluster.plan(twoNames), /cannot be both eu and us/)
  const { partitions, warnings } = await cluster.commit(naming)
  assert.deepEqual([partitions, warnings], [[], []])
  await cluster.settled()
  await assert.rejects(cluster.plan({ set: { n2: { region: 'us' } } }), /cannot move to the region/)
  await cluster.startNodes('n5')
  await cluster.commit({ join: ['n5'] })
  await cluster.settled()
  const { regions, members } = await cluster.status('n2')
  assert.deepEqual(regions, { eu: 3 })
  assert.deepEqual(
    members.map(({ region }) => region),
    Array(5).fill('eu')
  )
  await cluster.assertComplete()
})

test('the rows of a new region cross once, as the plan says, although one of its nodes crashes', async () => {
  const cluster = await withWaitingRegion(0)
  const [keys, bytes] = [100, 32_768]
  for (let i = 0; i < keys; i++) {
    const value = Buffer.from(cluster.sim.random.bytes(bytes))
    const request = { value, contentType: 'text/plain', meta: [], w: 'all' } as const
    await cluster.sim.settle(cluster.node('n1').data.put('b', `key-${i}`, request))
  }
  const { moves, warnings } = await cluster.commit({ ...naming, ...adding }, { force: true })
  assert.equal(warnings.length, 1)
  assert.match(warnings.join(), /consistent keys need both regions, eu and us/)
  const crossing = moves.filter(({ from }) => first.includes(from ?? ''))
  assert.equal(
    sumOf(crossing, ({ rows }) => rows),
    keys
  )
  await cluster.until('the filling has begun', () => cluster.rowsOn('n5') > 0)
  await cluster.kill('n5')
  await cluster.sim.time.advance(5000)
  await cluster.startNodes('n5')
  await cluster.settled()
  assert.deepEqual(
    us.map((id) => cluster.rowsOn(id)),
    [keys, keys, keys]
  )
  const links = first.flatMap((id) => us.map((to) => cluster.node(id).peers.traffic.byPeer.get(to)))
  const copies = sumOf(links, (link) => link?.sent.bytes ?? 0) / (keys * bytes)
  assert.ok(copies >= 1 && copies < 1.3, `${copies} copies have crossed`)
})

test('a change adds or retires one region, and only from a settled layout', async () => {
  const cluster = await withWaitingRegion(0)
  await cluster.commit(naming)
  await cluster.settled()
  await assert.rejects(cluster.plan({ join: us, replicas: { eu: 0, us: 3 } }), /only one region/)
  await assert.rejects(cluster.plan({ replicas: { eu: 0 } }), /no node to hold the data/)
  await cluster.kill('n6')
  await cluster.commit(adding, { force: true })
  await assert.rejects(cluster.plan({ replicas: { eu: 0 } }), /only from a settled layout/)
  await cluster.sim.settle(cluster.node('n1').membership.cancel())
  await cluster.settled()
  assert.deepEqual((await cluster.status()).regions, { eu: 3 })
})

test('quorums follow the regions of the layout, also after a restart with the old settings', async () => {
  const cluster = await withTwoRegions()
  await cluster.kill('n1')
  await cluster.startNodes('n1')
  await write(cluster, 'n1', 'each_quorum')
  await cluster.kill(...us)
  await assert.rejects(write(cluster, 'n1', 'each_quorum'), { code: 'quorum_unavailable' })
  await write(cluster, 'n1', 'local_quorum')
})

test('a retired region hands over the writes that only it has', async () => {
  const cluster = await withTwoRegions()
  await cluster.kill(...us)
  await write(cluster, 'n1', 'local_quorum')
  await cluster.startNodes(...us)
  const { warnings } = await cluster.plan({ replicas: { eu: 0 } })
  assert.match(warnings.join(), /n1 would hold nothing/)
  await cluster.commit({ leave: first })
  await cluster.settled()
  assert.deepEqual(
    [...first, ...us].map((id) => cluster.rowsOn(id)),
    [0, 0, 0, 41, 41, 41]
  )
})

test('a dead region is retired by force, and consistent keys serve again', async () => {
  const cluster = await withTwoRegions()
  const { sim } = cluster
  await sim.settle(changeBucket(cluster.node('n1'), 'locks', { type: 'consistent' }))
  const lock = { value: Buffer.from('held'), contentType: 'text/plain', meta: [] }
  await sim.settle(cluster.node('n1').data.put('locks', 'a', lock))
  await cluster.kill(...first)
  const retiring = { remove: first, replicas: { eu: 0 } }
  await assert.rejects(cluster.commit(retiring, { id: 'n4' }), { code: 'plan_has_warnings' })
  await cluster.commit(retiring, { id: 'n4', force: true })
  await cluster.settled()
  await sim.time.advance(10_000)
  const { siblings } = await sim.settle(cluster.node('n5').data.get('locks', 'a', {}))
  assert.deepEqual(
    siblings.map(({ value }) => String(value)),
    ['held']
  )
  await sim.settle(cluster.node('n5').data.put('locks', 'a', lock))
  await write(cluster, 'n6', 'each_quorum')
})
