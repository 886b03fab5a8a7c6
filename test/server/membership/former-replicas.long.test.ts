import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { isAtOrBelow } from '../../../repair/tombstones/watermark-vector.ts'
import { incarnationOf } from '../../../storage/versions/version-vector.ts'
import { storedRow } from '../../simulator/world/stored-row.ts'
import { loaded } from '../../storage/open-store.ts'
import { expectMarks } from '../../support/expect-marks.ts'
import { key, noRepair, partition, ScriptedCluster } from './scripted-cluster.ts'

const onlyAntiEntropy = ['hints.enabled=false', 'readRepair.mode=off']

/** n1 alone has a write, and has reported it. While n1 is down, n4 takes its place and is proven equal with the rest. */
async function withLastCopyOnFormerReplica() {
  const cluster = await ScriptedCluster.open(3, 1, onlyAntiEntropy)
  const setRepair = async (how: 'pause' | 'resume', ids: string[]) => {
    for (const id of ids) await cluster.sim.settle(cluster.node(id).repair.service[how]())
  }
  await setRepair('pause', ['n1', 'n2', 'n3'])
  await cluster.cut(['n1'], ['n2', 'n3'])
  assert.equal(await cluster.write('n1', 'x', 1), 'n1')
  const dot = storedRow(cluster.node('n1').store, key)?.versions[0]?.dot ?? assert.fail()
  cluster.sim.network.healAll()
  const hasReport = (id: string) =>
    (cluster.node(id).replica.watermarks.reports.upTo(incarnationOf(dot.actor)) ?? 0) >= dot.counter
  await cluster.until('the write is reported', () => ['n2', 'n3'].every(hasReport))
  assert.deepEqual(cluster.holders, ['n1'])
  await cluster.kill('n1')
  await cluster.change('n2', { leave: ['n1'], join: ['n4'] })
  await cluster.untilPhase('handover')
  await setRepair('resume', ['n2', 'n3'])
  await cluster.sim.time.advance(40_000)
  await setRepair('pause', ['n2', 'n3', 'n4'])
  return { cluster, dot }
}

describe('a former replica with the last copy of a write', () => {
  it('hands it over, and no watermark passes it before all replicas have it', async (t) => {
    expectMarks(t, 'no watermark rises during a change')
    const { cluster, dot } = await withLastCopyOnFormerReplica()
    await cluster.cut(['n1'], ['n4'])
    await cluster.restart('n1')
    await cluster.untilPhase('settled')
    await cluster.sim.time.advance(10_000)
    assert.deepEqual(cluster.holders, ['n2', 'n3'])
    for (const id of ['n2', 'n3', 'n4'])
      assert.equal(
        isAtOrBelow(cluster.node(id).replica.watermarks.floor(partition), dot),
        false,
        id
      )
    assert.equal(await cluster.read('n4', 'all'), 'x')
  })

  it('keeps it until a majority of the replicas has it', async (t) => {
    expectMarks(t, 'a change waits for a handover')
    const { cluster } = await withLastCopyOnFormerReplica()
    await cluster.fillDisks('n3', 'n4')
    await cluster.restart('n1')
    await cluster.sim.time.advance(20_000)
    assert.ok(cluster.holders.includes('n1'))
    assert.equal(cluster.phaseOf('n2'), 'handover')
  })
})

it('a row that only one of the replicas has is sent to the others before it is deleted', async (t) => {
  expectMarks(t, 'a leftover row is handed over before it is deleted')
  const cluster = await ScriptedCluster.open(3, 1)
  await cluster.change('n2', { leave: ['n1'], join: ['n4'] })
  await cluster.untilPhase('settled')
  // As if it came from an old disk.
  const { store } = cluster.node('n1')
  await cluster.cut(['n2'], ['n3', 'n4'])
  await cluster.write('n2', 'x', 1)
  const versions = storedRow(cluster.node('n2').store, key)?.versions ?? assert.fail()
  await cluster.sim.settle(
    loaded(
      store,
      key,
      () =>
        store.mutate(key, () => ({ next: { versions, localActor: null }, result: null })).durable
    )
  )
  cluster.sim.network.healAll()
  await cluster.until('n1 is empty', () => !cluster.holders.includes('n1'))
  assert.ok(cluster.holders.length >= 2, `${cluster.holders}`)
})

it('a former replica deletes a row that turns out to be damaged', async () => {
  const cluster = await ScriptedCluster.open(3, 1)
  await cluster.cut(['n1'], ['n2', 'n3'])
  await cluster.write('n1', 'large'.repeat(4000), 1)
  const host = cluster.host('n1')
  await cluster.sim.settle(host.stop())
  host.disk.replace(new Map([...host.disk.copy()].filter(([row]) => !row.startsWith('v'))))
  cluster.sim.network.healAll()
  await cluster.change('n2', { leave: ['n1'], join: ['n4'] })
  await cluster.untilPhase('handover')
  await cluster.startNodes('n1')
  await cluster.settled()
  assert.deepEqual(host.disk.rowsOf('o'), [])
})

it('a node has not left while it keeps a hint', async (t) => {
  expectMarks(t, 'a change waits for a handover')
  const cluster = await ScriptedCluster.open(4, 0, ['repair.enabled=false'])
  const { ring } = cluster.node('n1').cluster
  const [coordinator = '', , down = '', fallback = ''] = ring.preferenceList(partition)
  await cluster.kill(down)
  const put = { contentType: 'text/plain', meta: [], value: Buffer.from('x'), w: 3 }
  await cluster.sim.settle(cluster.node(coordinator).data.put('b', 'k', put))
  await cluster.change(coordinator, { leave: [fallback] })
  await cluster.untilPhase('handover')
  await cluster.sim.time.advance(20_000)
  assert.equal(cluster.node(fallback).cluster.self?.state, 'leaving')
  await cluster.restart(down)
  await cluster.until('it leaves', () => cluster.node(fallback).cluster.self?.state === 'left')
  assert.deepEqual(
    cluster.holders,
    ['n1', 'n2', 'n3', 'n4'].filter((id) => id !== fallback)
  )
})

describe('a replica that gives a partition up', () => {
  const ids = ['n1', 'n2', 'n3', 'n4']
  const droppedBy = (cluster: ScriptedCluster) =>
    ids.find((id) => !cluster.node(id).cluster.ring.holds(partition, id)) ?? assert.fail()

  it('is a new replica when it returns: it answers no read and coordinates no write until it is filled', async () => {
    const cluster = await ScriptedCluster.open(4, 0, [...noRepair, 'replication.n=4'])
    await cluster.write('n1', 'x', 'all')
    await cluster.change('n1', { replicas: 3 })
    await cluster.untilPhase('settled')
    const id = droppedBy(cluster)
    const others = ids.filter((other) => other !== id)
    const [other = ''] = others
    await cluster.cut([id], others)
    await cluster.change(other, { replicas: 4 })
    await cluster.untilPhase('handover', others)
    cluster.node(id).cluster.merge(cluster.node(other).cluster.metadata)
    assert.equal(await cluster.read(id, 1), 'quorum_unavailable')
    assert.equal(await cluster.write(id, 'y', 1), 'quorum_unavailable')
    cluster.sim.network.healAll()
    await cluster.until('it is filled', () => cluster.holders.includes(id))
    assert.equal(await cluster.read(id, 1), 'x')
  })

  it('forgets its watermark', async (t) => {
    expectMarks(t, 'a replica that gives a partition up forgets its watermark')
    const cluster = await ScriptedCluster.open(4, 0, ['replication.n=4'])
    const hasWatermark = (id: string) =>
      cluster.node(id).replica.watermarks.vector(partition).size > 0
    await cluster.write('n1', 'x', 'all')
    await cluster.until('the write is proven', () => ids.every(hasWatermark))
    await cluster.change('n1', { replicas: 3 })
    await cluster.untilPhase('settled')
    assert.equal(hasWatermark(droppedBy(cluster)), false)
  })
})

it('a new node that has missed the cancel of its join is filled again when it joins', async () => {
  const cluster = await ScriptedCluster.open(3, 2, onlyAntiEntropy)
  await cluster.kill('n5')
  await cluster.change('n1', { replace: { n2: 'n4', n3: 'n5' } })
  await cluster.until('n4 is filled', () => cluster.node('n4').replica.filled.has(partition))
  await cluster.sim.time.advance(1000)
  await cluster.kill('n4')
  await cluster.sim.settle(cluster.node('n1').membership.cancel())
  await cluster.settled()
  await cluster.write('n1', 'x', 'all')
  await cluster.change('n1', { replace: { n2: 'n4' } })
  await cluster.restart('n4')
  await cluster.untilPhase('joint', ['n1'])
  assert.ok(cluster.holders.includes('n4'))
})
