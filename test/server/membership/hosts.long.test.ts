import assert from 'node:assert/strict'
import { test } from 'node:test'
import { OperatedCluster } from './operated-cluster.ts'

test('a host joins, is warned about, dies and is replaced as a whole', async () => {
  const settingsOf = { n4: ['node.host=h'], n5: ['node.host=h'] }
  const cluster = await OperatedCluster.start({ settingsOf, keys: 20 })
  const warningsOf = async (request: Parameters<typeof cluster.plan>[0]) => {
    const { warnings } = await cluster.plan(request)
    await cluster.sim.settle(cluster.node('n1').membership.discard())
    return warnings.map((warning) => warning.split(':')[0])
  }
  await cluster.startNodes('n4', 'n5', 'n6')
  assert.deepEqual(await warningsOf({ join: ['h'], leave: ['n2', 'n3'] }), [
    '3 replicas need 3 hosts, and there would be 2'
  ])

  const plan = await cluster.commit({ replace: { n3: 'h' } })
  assert.deepEqual(plan.changes, [{ action: 'replace', node: 'n3', by: 'h' }])
  await cluster.settled()
  assert.equal(cluster.rowsOn('n4') + cluster.rowsOn('n5'), 20)
  assert.deepEqual(await warningsOf({ remove: ['h'], join: ['n6'] }), ['h is running'])

  const scrape = (id: string) =>
    cluster.node(id).metrics.scrape().getSingleMetricAsString('anneal_peer_up')
  assert.match(await scrape('n1'), /\{peer="n2"\} 1\n.*\{peer="n4",peer_host="h"\} 1/s)
  assert.match(await scrape('n5'), /\{peer="n2",host="h",node="n5"\} 1/)

  await cluster.kill('n4', 'n5')
  assert.deepEqual(await warningsOf({ leave: ['h'], join: ['n6'] }), [
    'h does not answer and cannot hand over its rows'
  ])
  const alarms = () =>
    cluster
      .node('n1')
      .history.entries.flatMap((one) => (one.outcome === 'raised' ? one.subject : []))
  await cluster.until('the alarm is raised', () => alarms().join() === 'host h is down')
  assert.deepEqual((await cluster.commit({ replace: { h: 'n6' } })).removed, ['n4', 'n5'])
  await cluster.settled()
  assert.deepEqual(await cluster.members(), ['n1 normal', 'n2 normal', 'n6 normal'])
  await cluster.assertComplete()
})
