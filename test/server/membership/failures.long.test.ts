import assert from 'node:assert/strict'
import { test } from 'node:test'
import { applyWrite, type Held, type WriteRules } from '../../../storage/versions/apply-write.ts'
import { loaded, writeOf } from '../../storage/open-store.ts'
import { OperatedCluster } from './operated-cluster.ts'

test('a node leaves under writes, ends empty, and joins again', async () => {
  const cluster = await OperatedCluster.start({ initialMembers: 4 })
  for (const request of [{ leave: ['n2'] }, { join: ['n2'] }, { leave: ['n2'] }]) {
    await cluster.commit(request)
    while (cluster.node('n1').cluster.ring.phase !== 'settled') await cluster.put('n2')
    await cluster.settled()
    await cluster.assertComplete()
  }
  assert.equal(cluster.rowsOn('n2'), 0)
  assert.deepEqual(await cluster.members(), ['n1 normal', 'n3 normal', 'n4 normal'])
  assert.ok(cluster.node('n1').lifecycle.isReady, 'cluster.expectedNodes no longer applies')
})

test('a change waits for a new node that has died, and a cancel ends it at once', async () => {
  const cluster = await OperatedCluster.start()
  await cluster.startNodes('n4')
  await cluster.commit({ join: ['n4'] })
  await cluster.kill('n4')
  await cluster.sim.time.advance(60_000)
  await cluster.put('n2', 'all')
  const { state, change } = await cluster.status()
  assert.deepEqual([state, change?.etaSeconds], ['filling', null])
  assert.match(
    JSON.stringify(change?.waitingFor),
    /^\[\{"node":"n4","partitions":12,"reason":"is down/
  )
  await cluster.sim.settle(cluster.node('n2').membership.cancel())
  await cluster.settled()
  assert.deepEqual(await cluster.members(), ['n1 normal', 'n2 normal', 'n3 normal'])
  assert.deepEqual(await cluster.outcomes(), ['cancelled', 'completed'])
  await cluster.startNodes('n4')
  await cluster.assertComplete()
})

test('a cancel during the filling undoes a removal', async () => {
  const cluster = await OperatedCluster.start({
    settings: ['repair.maxBytesPerSecond=1KiB'],
    initialMembers: 4,
    keys: 200
  })
  await cluster.kill('n4')
  await cluster.commit({ remove: ['n4'] })
  await cluster.sim.settle(cluster.node('n1').membership.cancel())
  await cluster.startNodes('n4')
  await cluster.settled()
  assert.equal((await cluster.members())[3], 'n4 normal')
  await cluster.assertComplete()
})

test('a removal that is changed into a leave lets the node hand over and return', async () => {
  const cluster = await OperatedCluster.start({ initialMembers: 4 })
  await cluster.startNodes('n5')
  await cluster.kill('n4', 'n5')
  const removal = await cluster.commit({ replace: { n4: 'n5' } }, { force: true })
  assert.deepEqual(removal.removed, ['n4'])
  assert.match((await cluster.plan({ leave: ['n4'] })).warnings.join(), /n4 does not answer/)
  await cluster.startNodes('n4')
  assert.deepEqual((await cluster.commit({}, { force: true })).removed, [])
  await cluster.startNodes('n5')
  await cluster.settled()
  assert.equal(cluster.rowsOn('n4'), 0)
  assert.deepEqual((await cluster.plan({ join: ['n4'] })).warnings, [])
})

test('a cancel is refused if the previous members are dead', async () => {
  const cluster = await OperatedCluster.start()
  await cluster.startNodes('n4', 'n5')
  await cluster.kill('n2', 'n3')
  await cluster.commit({ replace: { n2: 'n4', n3: 'n5' } }, { force: true })
  const { cluster: state, membership } = cluster.node('n1')
  await cluster.until('both layouts are in force', () => state.ring.phase === 'joint')
  await cluster.kill('n4', 'n5')
  await assert.rejects(cluster.sim.settle(membership.cancel()), /only 1 of the previous members/)
  await cluster.startNodes('n4', 'n5')
  await cluster.settled()
  await cluster.assertComplete()
})

test('a cancel does not undo a change that is complete', async () => {
  const cluster = await OperatedCluster.start({ initialMembers: 5 })
  await cluster.commit({ leave: ['n5'] })
  const { cluster: state, membership } = cluster.node('n1')
  await cluster.until('the handover begins', () => state.ring.phase === 'handover')
  await cluster.kill('n5')
  assert.deepEqual(await cluster.sim.settle(membership.cancel()), { layout: null })
  assert.deepEqual(await cluster.outcomes(), ['completed'])
})

test('a change goes on when an old node dies in the middle, and settles once that node is removed', async () => {
  const cluster = await OperatedCluster.start()
  await cluster.startNodes('n4')
  await cluster.commit({ join: ['n4'] })
  await cluster.kill('n2')
  await cluster.until('it is complete', () => cluster.node('n1').cluster.ring.phase === 'handover')
  await cluster.sim.time.advance(10_000)
  assert.deepEqual(
    (await cluster.status()).change?.waitingFor.map(({ node }) => node),
    ['n2']
  )
  await cluster.commit({ remove: ['n2'] })
  await cluster.settled()
  await cluster.assertComplete()
})

test('a change ends although all nodes crash in each of its phases', async () => {
  const cluster = await OperatedCluster.start({ initialMembers: 4 })
  const ids = ['n1', 'n2', 'n3', 'n4', 'n5']
  await cluster.startNodes('n5')
  await cluster.commit({ join: ['n5'], leave: ['n2'] })
  for (const phase of ['filling', 'joint', 'handover']) {
    await cluster.until(phase, () => cluster.node('n3').cluster.ring.phase === phase)
    await cluster.kill(...ids)
    await cluster.startNodes(...ids)
  }
  await cluster.settled()
  await cluster.assertComplete()
})

test('of two changes on both sides of a network partition, one is superseded', async () => {
  const cluster = await OperatedCluster.start()
  await cluster.startNodes('n4', 'n5')
  for (const a of ['n1', 'n2', 'n4']) for (const b of ['n3', 'n5']) cluster.sim.network.cut(a, b)
  await cluster.sim.time.advance(10_000)
  await cluster.commit({ join: ['n4'] })
  await assert.rejects(cluster.commit({ join: ['n5'] }, { id: 'n3' }), /no reachable majority/)
  await cluster.commit({}, { id: 'n3', force: true })
  for (let i = 0; i < 20; i++) await cluster.put('n1')
  await cluster.sim.time.advance(60_000)
  cluster.sim.network.healAll()
  await cluster.settled()
  for (const id of ['n1', 'n3'])
    assert.deepEqual(await cluster.outcomes(id), ['superseded', 'completed'])
  assert.deepEqual((await cluster.members()).slice(3), ['n5 normal'])
  await cluster.assertComplete()
})

test('a forced removal brings back a cluster that has lost its majority', async () => {
  const cluster = await OperatedCluster.start()
  await cluster.startNodes('n4', 'n5')
  await cluster.kill('n2', 'n3')
  const request = { remove: ['n2', 'n3'], join: ['n4', 'n5'] }
  await assert.rejects(cluster.commit(request), /16 partitions lose the majority of their replicas/)
  await cluster.commit({ ...request, force: true })
  await cluster.settled()
  await cluster.put('n4', 'all')
  await cluster.assertComplete()
})

test('partitions whose replicas are all dead start again empty', async () => {
  const cluster = await OperatedCluster.start({ settings: ['replication.n=1'] })
  const kept = cluster.rowsOn('n1') + cluster.rowsOn('n2')
  await cluster.kill('n3')
  const { warnings } = await cluster.commit({ remove: ['n3'], force: true })
  assert.match(warnings.join(), /lose all their replicas/)
  await cluster.settled()
  for (let i = 0; i < 30; i++) await cluster.put('n1')
  assert.equal(cluster.rowsOn('n1') + cluster.rowsOn('n2'), kept + 30)
})

test('tombstones from before, during and after a change are collected', async () => {
  const cluster = await OperatedCluster.start({ initialMembers: 4, keys: 30 })
  const remove = async (id: string) => {
    for (const key of cluster.keys.splice(0, 5))
      await cluster.sim.settle(cluster.node(id).data.delete('b', key, {}))
  }
  await cluster.startNodes('n5')
  await remove('n2')
  await cluster.commit({ join: ['n5'], leave: ['n2'] })
  await remove('n2')
  await cluster.settled()
  await cluster.kill('n2')
  await remove('n5')
  await cluster.assertComplete()
})

test('rows on a node that is not their replica are handed over without any change', async () => {
  const cluster = await OperatedCluster.start({ initialMembers: 5, keys: 10 })
  const node = cluster.node('n1')
  const names = Array.from({ length: 20 }, (_, i) => `stray-${i}`)
  for (const name of names) {
    const key = node.data.checkKey('b', name)
    const write = writeOf(name, { contentType: 'text/plain' })
    const limits = { siblingsMax: 8, contextEntriesMax: 8, objectBytesMax: 1000 }
    const rules: WriteRules = {
      ...limits,
      mode: 'siblings',
      nowMs: 1,
      expiryMs: () => 1
    }
    const create = (held: Held) => applyWrite(key, held, write, node.store.dotGenerator, rules)
    await cluster.sim.settle(
      loaded(node.store, key, () => node.replica.local.applyWrite(key, write, create))
    )
  }
  cluster.keys.push(...names)
  await cluster.assertComplete()
})
