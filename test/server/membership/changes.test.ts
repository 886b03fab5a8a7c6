import assert from 'node:assert/strict'
import { test } from 'node:test'
import { OperatedCluster } from './operated-cluster.ts'

const sum = (numbers: readonly number[]) => numbers.reduce((a, b) => a + b, 0)

test('two nodes join in one change, which moves the rows that its plan named', async () => {
  const cluster = await OperatedCluster.start()
  await cluster.startNodes('n4', 'n5')
  assert.deepEqual((await cluster.members()).slice(3), ['n4 waiting', 'n5 waiting'])
  cluster.log.length = 0
  const plan = await cluster.commit({ join: ['n4', 'n5'] })
  assert.deepEqual((await cluster.members()).slice(3), ['n4 joining', 'n5 joining'])
  await cluster.settled()
  const { history, change, staged } = await cluster.status('n5')
  assert.deepEqual(
    [change, staged, history.map(({ outcome }) => outcome)],
    [null, [], ['completed']]
  )
  assert.deepEqual([...new Set(plan.moves.map(({ to }) => to))], ['n4', 'n5'])
  assert.equal(history[0]?.rowsMoved, sum(plan.moves.map(({ rows }) => rows)))
  assert.equal(history[0]?.rowsMoved, cluster.rowsOn('n4') + cluster.rowsOn('n5'))
  // Equal leaves are deleted without sending a row.
  assert.equal(sum(cluster.running.map(({ handoff }) => handoff.store.counters.stored)), 0)
  await cluster.assertComplete()
  assert.deepEqual(cluster.log, [])
})

test('a replacement gets exactly the partitions of the dead node, which cannot return', async () => {
  const cluster = await OperatedCluster.start({ initialMembers: 5 })
  const replicas = () =>
    Array.from({ length: 16 }, (_, i) => cluster.node('n1').cluster.ring.replicas(i).toSorted())
  const expected = replicas().map((ids) => ids.map((id) => (id === 'n3' ? 'n6' : id)).sort())
  const rows = cluster.rowsOn('n3')
  await cluster.startNodes('n6')
  await cluster.kill('n3')
  assert.deepEqual((await cluster.commit({ replace: { n3: 'n6' } })).warnings, [])
  await cluster.settled()
  assert.deepEqual(replicas(), expected)
  await cluster.assertComplete()

  void cluster.host('n3').start()
  await cluster.until('n3 knows', () =>
    /was removed from the cluster/.test(cluster.host('n3').node?.lifecycle.unreadiness ?? '')
  )
  await cluster.sim.time.advance(30_000)
  assert.deepEqual([cluster.node('n3').lifecycle.isReady, cluster.rowsOn('n3')], [false, rows])
  await assert.rejects(cluster.plan({ join: ['n3'] }), /n3 was removed and cannot return/)
})

test('a step that restates the layout is not staged, and withdraws an earlier one', async () => {
  const cluster = await OperatedCluster.start()
  await cluster.plan({ set: { n1: { weight: 2 }, n2: { weight: 1 } }, replicas: 3 })
  assert.deepEqual((await cluster.status()).staged, [{ action: 'set', node: 'n1', weight: 2 }])
  await cluster.plan({ set: { n1: { weight: 1 } } })
  assert.deepEqual((await cluster.status()).staged, [])
})
