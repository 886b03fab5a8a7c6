import assert from 'node:assert/strict'
import { test } from 'node:test'
import { beginDrain } from '../../../server/node/node.ts'
import { OperatedCluster } from '../membership/operated-cluster.ts'

test('a first start, a join, a restart and a leave log no warning, and a crash does', async () => {
  const cluster = await OperatedCluster.start({ keys: 5 })
  const stop = async (id: string) => {
    beginDrain(cluster.node(id))
    await cluster.sim.time.advance(500)
    await cluster.sim.settle(cluster.host(id).stop())
  }
  await cluster.startNodes('n4')
  await cluster.commit({ join: ['n4'] })
  await cluster.settled()
  await stop('n2')
  await cluster.startNodes('n2')
  await cluster.commit({ leave: ['n4'] })
  await cluster.settled()
  await stop('n4')
  await cluster.sim.time.advance(20_000)
  assert.deepEqual(cluster.log, [])
  await cluster.kill('n3')
  assert.deepEqual(cluster.log, ['peer is down', 'peer is down'])
})
