import assert from 'node:assert/strict'
import { it } from 'node:test'
import { storedRow } from '../../simulator/world/stored-row.ts'
import { expectMarks } from '../../support/expect-marks.ts'
import { key, partition, ScriptedCluster } from './scripted-cluster.ts'

async function deleteAndCollect(cluster: ScriptedCluster): Promise<void> {
  await cluster.sim.settle(cluster.node('n2').data.delete('b', 'k', { w: 'all' }))
  await cluster.until('the tombstone is collected', () => cluster.holders.length === 0)
}

it('an old disk does not give a deleted value to a new replica', async (t) => {
  expectMarks(t, 'a replica that is behind refuses a session')
  const cluster = await ScriptedCluster.open(3, 1, [])
  const pause = (id: string) => cluster.sim.settle(cluster.node(id).repair.service.pause())
  await cluster.write('n1', 'x', 'all')
  await pause('n1')
  const image = cluster.host('n1').disk.copy()
  await cluster.sim.settle(cluster.node('n1').repair.service.resume())
  await deleteAndCollect(cluster)
  for (const id of ['n2', 'n3']) await pause(id)
  await cluster.kill('n1')
  cluster.host('n1').replaceDisk(image)
  await cluster.startNodes('n1')
  await cluster.until('n1 is behind', () =>
    cluster.node('n1').replica.watermarks.ofPeers.isBehind(partition)
  )
  await cluster.cut(['n4'], ['n2', 'n3'])
  await cluster.change('n1', { replace: { n2: 'n4' } })
  await cluster.sim.time.advance(10_000)
  assert.deepEqual(cluster.holders, ['n1'])
})

it('a replica that is not filled does not keep the others from deciding that a value was deleted', async (t) => {
  expectMarks(t, 'an unfilled replica abstains from a peer check')
  const ids = ['n1', 'n2', 'n3', 'n4']
  const cluster = await ScriptedCluster.open(4, 0, [])
  const { ring } = cluster.node('n1').cluster
  const [first = '', , , last = ''] = ring.preferenceList(partition)
  const others = ids.filter((id) => id !== last)
  await cluster.write(first, 'x', 'all')
  const versions = storedRow(cluster.node(first).store, key)?.versions ?? assert.fail()
  await deleteAndCollect(cluster)
  await cluster.cut([last], others)
  await cluster.change(first, { replicas: 4 })
  await cluster.untilPhase('handover', others)
  await cluster.fillDisks(last)
  cluster.sim.network.healAll()
  await cluster.untilPhase('settled')
  await cluster.sim.time.advance(5000)
  assert.equal(cluster.node(last).replica.filled.has(partition), false)
  // As if an old hint arrived.
  await cluster.sim.settle(cluster.node(first).replica.local.receive(key, versions, null))
  assert.equal(cluster.node(first).replica.quarantine.count, 1)
})

for (const standing of ['trusted', 'damaged']) {
  it(`a new replica does not keep a deleted value that its ${standing} source lacks`, async () => {
    const cluster = await ScriptedCluster.open(3, 1, [])
    await cluster.write('n1', 'x', 'all')
    const versions = storedRow(cluster.node('n1').store, key)?.versions ?? assert.fail()
    await deleteAndCollect(cluster)
    for (const { repair } of cluster.running) await cluster.sim.settle(repair.service.pause())
    if (standing === 'damaged') cluster.node('n1').replica.watermarks.markDamaged(partition)
    await cluster.fillDisks('n4')
    await cluster.change('n1', { replace: { n3: 'n4' } })
    await cluster.untilPhase('filling')
    await cluster.cut(['n4'], ['n2', 'n3'])
    const { replica, store } = cluster.node('n4')
    // As if an old hint arrived.
    await cluster.sim.settle(replica.local.receive(key, versions, null))
    assert.deepEqual(cluster.holders, ['n4'])
    cluster.host('n4').disk.empty()
    await cluster.until('n4 is filled', () => replica.filled.has(partition))
    assert.equal(storedRow(store, key), null)
  })
}

it('a new replica is filled only once it has the reports of its source, and is never behind', async (t) => {
  const cluster = await ScriptedCluster.open(3, 1, [])
  await cluster.write('n1', 'x', 'all')
  await cluster.sim.time.advance(30_000)
  const { peers, replica } = cluster.node('n4')
  const request = peers.request.bind(peers)
  const withoutReports: typeof request = (id, channel, body, timeoutMs, done, options) =>
    body.kind === 'report'
      ? done({ kind: 'noResponse', reason: 'timeout' })
      : request(id, channel, body, timeoutMs, done, options)
  const { mock } = t.mock.method(peers, 'request', withoutReports)
  await cluster.change('n1', { replace: { n2: 'n4' } })
  await cluster.sim.time.advance(10_000)
  assert.equal(cluster.phaseOf('n1'), 'filling')
  mock.restore()
  await cluster.until('the change has settled', () => {
    assert.notEqual(replica.standings.standingOf(partition), 'behind')
    return cluster.phaseOf('n4') === 'settled'
  })
})
