import assert from 'node:assert/strict'
import { test } from 'node:test'
import { pollDashboardState } from '../../dashboard/dashboard-state.ts'
import { gatewayApiOf, nodeApiOf } from '../../server/node/node-api.ts'
import { OperatedCluster } from '../server/membership/operated-cluster.ts'

test('a large cluster is described rarely, but soon after a repair starts on another node', async () => {
  const cluster = await OperatedCluster.start({ initialMembers: 12, keys: 1 })
  const { time } = cluster.sim
  let refreshes = 0
  const { environment } = gatewayApiOf(cluster.node('n1'))
  const { status, membership } = nodeApiOf(cluster.node('n1'))
  const poll = pollDashboardState({ environment, status, membership }, () => refreshes++)
  const refreshesWithin = async (ms: number) => {
    const before = refreshes
    for (const endMs = time.nowMs + ms; time.nowMs < endMs; await time.advance(50)) poll()
    return refreshes - before
  }
  assert.equal(await refreshesWithin(3300), 3)
  assert.equal(await refreshesWithin(100), 0)
  cluster.node('n7').history.record({ kind: 'repair', subject: 'repair on n7', outcome: 'running' })
  assert.equal(await refreshesWithin(400), 1)
})
