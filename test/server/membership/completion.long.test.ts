import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { expectMarks } from '../../support/expect-marks.ts'
import { longMs, noRepair, partition, ScriptedCluster } from './scripted-cluster.ts'

const [old, fresh] = [
  ['n1', 'n2', 'n3'],
  ['n4', 'n5', 'n6']
]
const replace = { n1: 'n4', n2: 'n5', n3: 'n6' }

/** Replaces all members. n4 and n5 are filled, and the change waits for n6, which is down. */
async function halfFilled(settings = noRepair): Promise<ScriptedCluster> {
  const cluster = await ScriptedCluster.open(3, 3, settings)
  await cluster.kill('n6')
  await cluster.change('n1', { replace })
  await cluster.sim.time.advance(5000)
  return cluster
}

/** Reads from n4 and n5 alone, before a former replica can hand anything over. */
async function readOnceComplete(cluster: ScriptedCluster): Promise<string> {
  await cluster.untilPhase('handover', ['n1'])
  const { metadata } = cluster.node('n1').cluster
  await cluster.kill(...old, 'n6')
  cluster.node('n4').cluster.merge(metadata)
  await cluster.untilPhase('handover')
  return cluster.read('n4')
}

describe('a write that the old replicas confirm after the new ones were filled', () => {
  it('is on a majority of the new replicas when their layout is complete', async () => {
    const cluster = await halfFilled()
    await cluster.cut(['n2'], ['n4', 'n5'])
    assert.equal(await cluster.write('n2', 'x'), 'n2')
    cluster.sim.network.healAll()
    await cluster.restart('n6')
    assert.equal(await readOnceComplete(cluster), 'x')
  })

  it('is fetched from the only old replica, although that one has filled the new one', async () => {
    const cluster = await ScriptedCluster.open(3, 3, [...noRepair, 'replication.n=1'])
    const [owner = ''] = cluster.node('n1').cluster.ring.replicas(partition)
    const other = old.find((id) => id !== owner) ?? ''
    await cluster.kill('n6')
    await cluster.change('n1', { replace: { [owner]: 'n4', [other]: 'n6' } })
    await cluster.sim.time.advance(5000)
    await cluster.cut([owner], ['n4'])
    assert.equal(await cluster.write(owner, 'x'), owner)
    cluster.sim.network.healAll()
    await cluster.restart('n6')
    await cluster.until('complete', () =>
      cluster.running.some(({ id }) => cluster.phaseOf(id) === 'handover')
    )
    assert.ok(cluster.holders.includes('n4'))
  })

  it('holds the change up while the new replicas reach only the old one that lacks it', async () => {
    const cluster = await halfFilled()
    await cluster.cut(['n2'], ['n1', 'n4', 'n5'])
    assert.equal(await cluster.write('n2', 'x'), 'n2')
    cluster.sim.network.healAll()
    await cluster.cut(['n2', 'n3'], fresh)
    await cluster.restart('n6')
    await cluster.sim.time.advance(longMs)
    assert.equal(cluster.phaseOf('n1'), 'joint')
    cluster.sim.network.healAll()
    assert.equal(await readOnceComplete(cluster), 'x')
  })

  it('holds the change up while only one new replica has caught up', async (t) => {
    expectMarks(t, 'a change waits for a majority of the new replicas')
    const cluster = await halfFilled()
    await cluster.restart('n6')
    await cluster.untilPhase('joint', ['n1'])
    await cluster.kill('n4', 'n5')
    await cluster.sim.time.advance(longMs)
    assert.equal(cluster.phaseOf('n1'), 'joint')
  })
})

it('of two changes on both sides of a partition, only that of the majority goes ahead', async (t) => {
  expectMarks(t, 'a change waits for a majority of an older layout')
  const cluster = await ScriptedCluster.open(3, 2)
  await cluster.write('n1', 'x', 'all')
  await cluster.cut(['n1', 'n4'], ['n2', 'n3', 'n5'])
  await cluster.change('n1', { join: ['n4'], leave: ['n3'] })
  await cluster.change('n2', { join: ['n5'], leave: ['n1'] })
  await cluster.sim.time.advance(longMs)
  assert.deepEqual(
    ['n1', 'n2'].map((id) => cluster.phaseOf(id)),
    ['filling', 'handover']
  )
  cluster.sim.network.healAll()
  await cluster.untilPhase('settled')
  const { history } = await cluster.sim.settle(cluster.node('n4').membership.status())
  assert.deepEqual(history.map(({ outcome }) => outcome).sort(), ['completed', 'superseded'])
  assert.equal(await cluster.read('n4', 'all'), 'x')
})
