import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { expectMarks } from '../../support/expect-marks.ts'
import { key, partition, ScriptedCluster } from './scripted-cluster.ts'

const [old, fresh] = [
  ['n1', 'n2', 'n3'],
  ['n4', 'n5', 'n6']
]
const replace = { n1: 'n4', n2: 'n5', n3: 'n6' }

describe('while all three replicas are replaced', () => {
  it('requests do not need the new replicas before they are filled', async () => {
    const cluster = await ScriptedCluster.open(3, 3)
    await cluster.kill('n5', 'n6')
    await cluster.change('n1', { replace })
    await cluster.until('n4 is filled', () => cluster.node('n4').replica.filled.has(partition))
    assert.equal(await cluster.write('n1', 'x', 'all'), 'n1')
    assert.equal(await cluster.read('n2', 'all'), 'x')
    assert.deepEqual(cluster.holders, [...old, 'n4'])
  })

  it('neither layout has a quorum without the other, once both are in force', async () => {
    const cluster = await ScriptedCluster.open(3, 3)
    await cluster.change('n1', { replace })
    await cluster.untilPhase('joint')
    await cluster.cut(old, fresh)
    for (const id of ['n1', 'n4']) {
      assert.equal(await cluster.write(id, 'x'), 'quorum_unavailable', id)
      assert.equal(await cluster.read(id), 'quorum_unavailable', id)
    }
  })

  it('new replicas do not fill each other', async (t) => {
    expectMarks(t, 'an unfilled replica refuses a session')
    const cluster = await ScriptedCluster.open(3, 3)
    await cluster.write('n1', 'x', 'all')
    await cluster.cut(old, ['n4', 'n5'])
    await cluster.fillDisks('n6')
    await cluster.change('n1', { replace })
    await cluster.untilPhase('filling')
    await cluster.sim.time.advance(10_000)
    for (const id of fresh) assert.equal(cluster.node(id).replica.filled.has(partition), false, id)
  })
})

it('an old layout whose majority was removed by force needs only its last replica', async () => {
  const cluster = await ScriptedCluster.open(3, 2)
  await cluster.kill('n2', 'n3')
  await cluster.change('n1', { remove: ['n2', 'n3'], join: ['n4', 'n5'] })
  await cluster.untilPhase('joint')
  assert.equal(await cluster.write('n1', 'x'), 'n1')
})

it('a write keeps its w if the number of replicas falls below it meanwhile', async () => {
  const cluster = await ScriptedCluster.open(3, 0)
  await cluster.change('n1', { replicas: 1 })
  await cluster.untilPhase('filling')
  const late = () => old.filter((id) => cluster.phaseOf(id) === 'filling')
  await cluster.until('one node is left in the old phase', () => late().length === 1)
  // This node accepts the write, and then learns of the new phase from a replica.
  const [coordinator = ''] = late()
  assert.equal(await cluster.write(coordinator, 'x', 2), 'quorum_unavailable')
})

it('one key can be repaired while two layouts are in force', async () => {
  const cluster = await ScriptedCluster.open(3, 1)
  await cluster.write('n1', 'x', 'all')
  await cluster.change('n1', { replace: { n3: 'n4' } })
  await cluster.untilPhase('joint')
  await cluster.sim.settle(cluster.node('n1').requests.reads.repairKey(key))
  assert.deepEqual(cluster.holders, [...old, 'n4'])
})
