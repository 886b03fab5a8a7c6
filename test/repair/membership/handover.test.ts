import assert from 'node:assert/strict'
import { test } from 'node:test'
import { OperatedCluster } from '../../server/membership/operated-cluster.ts'

/** Starts a join. The links are slow, so the nodes learn of each phase at different times. */
async function joining(): Promise<OperatedCluster> {
  const latencyMs = { minMs: 1, maxMs: 20 }
  const cluster = await OperatedCluster.start({ nodes: 4, partitions: 16, keys: 30, latencyMs })
  await cluster.startNodes('n4')
  await cluster.commit({ join: ['n4'] })
  return cluster
}

test('the handover of a healthy join names no problem', async () => {
  const cluster = await joining()
  const problems = new Set<string | null>()
  await cluster.until('the join has ended', () => {
    for (const { repair } of cluster.running) problems.add(repair.handover.problem)
    return cluster.running.every(
      ({ cluster: { ring } }) => ring.phase === 'settled' && ring.memberIds.length === 4
    )
  })
  assert.deepEqual([...problems], [null])
})

test('a handover names the replicas that stay out of reach', async () => {
  const cluster = await joining()
  const n1 = cluster.node('n1')
  await cluster.until('n1 hands over', () => n1.cluster.ring.phase === 'handover')
  await cluster.kill('n2', 'n3')
  await cluster.sim.time.advance(7000)
  const { change } = await cluster.status()
  const { reason = '' } = change?.waitingFor.find(({ node }) => node === 'n1') ?? {}
  assert.match(reason, /it cannot hand its rows to (n2, n3|n3, n2)$/)
})
