import assert from 'node:assert/strict'
import { test } from 'node:test'
import { nodeApiOf } from '../../../server/node/node-api.ts'
import { OperatedCluster } from '../membership/operated-cluster.ts'
import { describeFrom, wait } from './watched-cluster.ts'

const ids = ['n1', 'n2', 'n3']

/** Starts three nodes, and lets the time pass in which they do not judge their pauses. */
async function started(): Promise<OperatedCluster> {
  const cluster = await OperatedCluster.start({ keys: 5, partitions: 8 })
  await wait(cluster, 10_000)
  return cluster
}

/** One second of each illness of n1, which would otherwise raise the alarms of the cluster. */
const illnesses: [cause: RegExp, passSecond: (cluster: OperatedCluster) => Promise<void>][] = [
  [
    /its disk takes \d+ m?s for a sync/,
    (cluster) => {
      cluster.host('n1').disk.stallMs = 600_000
      return wait(cluster, 1000)
    }
  ],
  [
    /its link takes 2\d\d ms for a round trip/,
    (cluster) => {
      for (const id of ['n2', 'n3'])
        cluster.sim.network.setLatency('n1', id, { minMs: 100, maxMs: 105 })
      return wait(cluster, 1000)
    }
  ],
  [
    /its process pauses for \d+ ms at a time/,
    async (cluster) => {
      cluster.host('n1').pause()
      await wait(cluster, 500)
      cluster.host('n1').resume()
      await wait(cluster, 500)
    }
  ]
]

for (const [cause, passSecond] of illnesses) {
  test(`every node, the history and the metrics say of a slow member that ${cause.source}`, async () => {
    const cluster = await started()
    for (let second = 0; second < 15; second++) {
      await passSecond(cluster)
      await cluster.put('n2')
    }
    for (const id of ids) {
      const { health, findings, history } = (await describeFrom(cluster, id)).overview
      assert.equal(health.state, 'degraded')
      assert.match(findings[0]?.text ?? '', new RegExp(`^n1 is slow: ${cause.source}$`))
      assert.deepEqual(
        findings.filter(({ text }) => /n[23]/.test(text)),
        []
      )
      const alarms = history.filter(({ kind }) => kind === 'alarm')
      assert.deepEqual(
        alarms.map(({ subject, outcome }) => [subject, outcome]),
        [['n1 is slow', 'raised']]
      )
      assert.match(alarms[0]?.detail ?? '', cause)
      const registry = await cluster.sim.settle(nodeApiOf(cluster.node(id)).health.scrape(), 1000)
      const metrics = await registry.getSingleMetricAsString('anneal_member_slow')
      assert.deepEqual(metrics.match(/member="\w+"(?=.* 1$)/gm), ['member="n1"'])
    }
  })
}

test('the alarm is resolved when the member has recovered', async () => {
  const cluster = await started()
  cluster.host('n3').disk.stallMs = 3000
  await cluster.put('n1')
  await wait(cluster, 5000)
  cluster.host('n3').disk.stallMs = 0
  await wait(cluster, 30_000)
  const { health, history } = (await describeFrom(cluster, 'n1')).overview
  assert.equal(health.state, 'healthy')
  assert.equal(history.find(({ subject }) => subject === 'n3 is slow')?.outcome, 'resolved')
})

test('a node whose disk hangs describes the cluster during a membership change', async () => {
  const cluster = await started()
  await cluster.startNodes('n4')
  await cluster.commit({ join: ['n4'] })
  cluster.host('n1').disk.stallMs = 600_000
  await cluster.put('n2')
  await wait(cluster, 2000)
  assert.notEqual(cluster.node('n1').cluster.ring.phase, 'settled')
  const { overview } = await cluster.sim.settle(cluster.node('n1').overview.collect(), 5000)
  assert.match(overview.health.summary, /n1 is slow/)
})
