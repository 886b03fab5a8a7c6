import assert from 'node:assert/strict'
import { test } from 'node:test'
import { storedRow } from '../../../simulator/world/stored-row.ts'
import { key, partition, ScriptedCluster } from '../../membership/scripted-cluster.ts'

test('a write survives the death of its fallback in reads, while a replica has it', async () => {
  const cluster = await ScriptedCluster.open(4, 0, ['repair.enabled=false', 'readRepair.mode=off'])
  const [b = '', c = '', a = '', fallback = ''] = cluster
    .node('n1')
    .cluster.ring.preferenceList(partition)
  await cluster.kill(b, c)
  const write = { contentType: 'text/plain', meta: [], value: Buffer.from('x') }
  const { hinted } = await cluster.sim.settle(cluster.node(a).data.put('b', 'k', write))
  assert.equal(hinted, 1)
  await cluster.kill(fallback)
  // The coordinator cannot deliver the hint that it keeps for c.
  cluster.sim.network.cut(a, c)
  for (const id of [b, c]) await cluster.restart(id)
  await cluster.sim.time.advance(5000)
  assert.equal(storedRow(cluster.node(b).store, key), null)
  assert.equal(await cluster.read(b), 'x')
})
