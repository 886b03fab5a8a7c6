import assert from 'node:assert/strict'
import { test } from 'node:test'
import { OperatedCluster } from '../server/membership/operated-cluster.ts'

test('the entropy budget follows a cut between two regions, from every node', async () => {
  const cluster = await OperatedCluster.start({
    initialMembers: 4,
    nodes: 4,
    keys: 1,
    regions: ['eu', 'eu', 'us', 'us'],
    settings: ['replication.regions=eu=2,us=2', 'repair.maxBytesPerSecondAcrossRegions=2048']
  })
  const { sim } = cluster
  const entropyOn = async (id: string) =>
    (await sim.settle(cluster.node(id).overview.collect())).overview.entropy
  assert.deepEqual(await entropyOn('n1'), [])

  for (const a of ['n1', 'n2']) for (const b of ['n3', 'n4']) sim.network.cut(a, b)
  await sim.time.advance(15_000)
  const request = { value: Buffer.alloc(500), contentType: 'a/b', meta: [], w: 2 }
  for (let i = 0; i < 400; i++) {
    void cluster.node('n1').data.put('b', `cut-${i}`, request)
    await sim.time.advance(100)
  }
  const [growing] = await entropyOn('n2')
  assert.deepEqual(
    [growing?.regions, growing?.backlog, growing?.etaSeconds],
    [['eu', 'us'], 800, null]
  )
  assert.ok(Math.abs((growing?.divergingPerSecond ?? 0) - 20) < 1, growing?.summary)

  await sim.time.advance(15_000)
  const [stopped] = await entropyOn('n2')
  assert.deepEqual(
    [stopped?.backlog, stopped?.divergingPerSecond],
    [800, 0],
    'the writes have ended'
  )

  sim.network.healAll()
  await sim.time.advance(45_000)
  const [shrinking] = await entropyOn('n4')
  assert.match(
    shrinking?.summary ?? '',
    /^between eu and us, the replicas are at least \d+ rows behind, and will be equal in \d+ .* converge$/
  )
  const sinceMs = sim.time.nowMs
  await cluster.until(
    'the rows have arrived',
    () => cluster.rowsOn('n3') + cluster.rowsOn('n4') === 802
  )
  const ratio = (sim.time.nowMs - sinceMs) / 1000 / (shrinking?.etaSeconds ?? 0)
  assert.ok(ratio > 0.5 && ratio < 2, `it took ${ratio} times the estimate`)
})
