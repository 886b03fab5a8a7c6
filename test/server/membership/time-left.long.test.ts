import assert from 'node:assert/strict'
import { test } from 'node:test'
import { assertEstimates, rows, startWithRows } from '../status/estimates.ts'
import { OperatedCluster } from './operated-cluster.ts'

test('progress and time left cover the whole change, whose rows are no divergence', async () => {
  const cluster = await OperatedCluster.start({
    settings: ['repair.maxBytesPerSecond=2048'],
    keys: 400
  })
  const { sim } = cluster
  await cluster.startNodes('n4')
  await cluster.commit({ join: ['n4'] })
  const seen = []
  for (;;) {
    const { change, entropy } = (await sim.settle(cluster.node('n1').overview.collect())).overview
    if (change === null) break
    assert.deepEqual(entropy, [])
    seen.push({ ...change, atMs: sim.time.nowMs })
    await sim.time.advance(200)
  }
  assert.equal(new Set(seen.map(({ phase }) => phase)).size, 3)
  const shares = seen.map(({ progress }) => progress)
  assert.deepEqual(
    shares,
    shares.toSorted((a, b) => a - b)
  )
  const filled = seen.findLast(({ phase }) => phase === 'filling') ?? assert.fail()
  const secondsLeft = (sim.time.nowMs - filled.atMs) / 1000
  assert.ok(filled.progress < 0.9 && (filled.etaSeconds ?? 0) > 1)
  assert.ok((filled.etaSeconds ?? 0) > secondsLeft / 2, `${filled.etaSeconds} of ${secondsLeft} s`)
  for (const { diverged } of cluster.node('n4').repair.entropy.accounts()) assert.equal(diverged, 0)
})

/** Follows the running change on one node, and checks its estimates. */
function followChange(cluster: OperatedCluster, id: string) {
  return assertEstimates(cluster, async () => {
    const { change } = await cluster.status(id)
    return change && [change.etaSeconds]
  })
}

test('the time left of a join that only adds a copy has no handover in it', async () => {
  const cluster = await startWithRows({ initialMembers: 2 })
  await cluster.startNodes('n3')
  await cluster.commit({ join: ['n3'] }, { force: true })
  await followChange(cluster, 'n3')
})

test('the time left of a leave covers all nodes that receive rows', async () => {
  const cluster = await startWithRows({ initialMembers: 4 })
  await cluster.commit({ leave: ['n4'] })
  await followChange(cluster, 'n3')
})

for (const [side, ids] of Object.entries({ receiving: ['n3'], sending: ['n1', 'n2'] })) {
  test(`the time left holds after the ${side} side was killed and was down for long`, async () => {
    const cluster = await startWithRows({ initialMembers: 2 })
    await cluster.startNodes('n3')
    await cluster.commit({ join: ['n3'] }, { force: true })
    await cluster.until('a third has arrived', () => cluster.rowsOn('n3') > rows / 3)
    const before = (await cluster.status('n2')).change?.progress ?? 0
    await cluster.kill(...ids)
    await cluster.sim.time.advance(120_000)
    await cluster.startNodes(...ids)
    const after = (await cluster.status('n2')).change?.progress ?? 0
    assert.ok(after > 0.8 * before, `the progress fell from ${before} to ${after}`)
    await followChange(cluster, 'n2')
  })
}
