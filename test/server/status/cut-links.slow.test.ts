import assert from 'node:assert/strict'
import { test } from 'node:test'
import { allPartitions } from '../../../ring/ring.ts'
import { StatusCheck } from '../../simulator/checks/status-check.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

test('keys count as available through a member that can forward their requests to a replica', async () => {
  const settings = ['replication.sloppy=false']
  const sim = new SimCluster({ seed: 1, nodes: 5, partitions: 16, settings })
  assert.ok(await sim.start())
  const { ring } = sim.nodeAt(0).cluster
  const heldBy = (...ids: string[]) =>
    allPartitions(ring).filter((one) => ids.every((id) => ring.replicas(one).includes(id))).length
  const [a = '', b = ''] =
    allPartitions(ring)
      .map((one) => ring.replicas(one))
      .find((replicas) => !replicas.includes('n1') && !replicas.includes('n2')) ?? []
  assert.ok(heldBy(a, b) > heldBy(a, b, 'n1'))
  const check = await StatusCheck.open(sim)
  for (const id of [a, b]) sim.network.cut('n1', id)
  assert.equal(await check.untruth('nobody'), null)
  const { health } = (await sim.settle(sim.nodeAt(1).overview.collect())).overview
  const share = heldBy(a, b, 'n1') / ring.partitions
  assert.deepEqual([health.unreadable, health.unwritable], [share, share])
})
