import assert from 'node:assert/strict'
import { test } from 'node:test'
import { OperatedCluster } from '../server/membership/operated-cluster.ts'
import { assertEstimates, rows, startWithRows, writeRow } from '../server/status/estimates.ts'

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
    /^between eu and us, .+ at least \d+ rows behind, and will have caught up in \d+ .* converge$/
  )
  const sinceMs = sim.time.nowMs
  await cluster.until(
    'the rows have arrived',
    () => cluster.rowsOn('n3') + cluster.rowsOn('n4') === 802
  )
  const ratio = (sim.time.nowMs - sinceMs) / 1000 / (shrinking?.etaSeconds ?? 0)
  assert.ok(ratio > 0.5 && ratio < 2, `it took ${ratio} times the estimate`)
})

async function overviewOn(cluster: OperatedCluster, id: string) {
  return (await cluster.sim.settle(cluster.node(id).overview.collect())).overview
}

async function wipe(cluster: OperatedCluster, id: string): Promise<void> {
  await cluster.kill(id)
  cluster.host(id).replaceDisk(new Map())
  await cluster.startNodes(id)
}

/** Follows the refill of a node from another one. Nothing has asked for a status before a fifth has arrived. */
async function followRefill(cluster: OperatedCluster, id: string): Promise<void> {
  const total = cluster.rowsOn(id)
  await wipe(cluster, id)
  await cluster.until('a fifth has arrived', () => cluster.rowsOn(id) >= total / 5)
  const estimates = async () => {
    const { entropy, repairs, findings } = await overviewOn(cluster, 'n2')
    assert.deepEqual(
      findings.filter(({ text }) => text.startsWith('divergence')),
      []
    )
    if (cluster.rowsOn(id) === total) return null
    const shipping = repairs.filter((repair) => repair.rows > 0)
    return [entropy[0]?.etaSeconds ?? null, ...shipping.map(({ etaSeconds }) => etaSeconds)]
  }
  await assertEstimates(cluster, estimates, 0)
}

for (const id of ['n1', 'n3']) {
  test(`the first status has the time left for the whole refill of ${id}`, async () => {
    await followRefill(await startWithRows(), id)
  })
}

test('a refill has a time left also if the members have changed before', async () => {
  const cluster = await startWithRows({ initialMembers: 2 })
  await cluster.startNodes('n3')
  await cluster.commit({ join: ['n3'] }, { force: true })
  await cluster.settled()
  await followRefill(cluster, 'n3')
})

test("an operator's repair of rows that were overwritten has a time left", async () => {
  const cluster = await startWithRows({
    rowBytes: 10,
    settings: ['hints.enabled=false', 'repair.enabled=false', 'repair.maxBytesPerSecond=250000']
  })
  await cluster.kill('n3')
  for (let i = 0; i < rows; i += 5) await cluster.sim.settle(writeRow(cluster, i, 64_000))
  await cluster.startNodes('n3')
  await cluster.sim.time.advance(10_000)
  const { runs } = cluster.node('n1').repair.service
  runs.start({ mode: 'incremental', dryRun: false, partitions: null })
  await assertEstimates(cluster, async () => {
    const [repair] = (await overviewOn(cluster, 'n2')).repairs
    return repair ? [repair.etaSeconds] : null
  })
})

for (const setting of ['hints.enabled=true', 'hints.enabled=false', 'hints.maxAgeMs=1000']) {
  test(`status says that divergence outgrows a running repair, with ${setting}`, async () => {
    const cluster = await startWithRows({
      rowBytes: 1000,
      settings: [setting, 'repair.maxBytesPerSecond=4096']
    })
    const writeFor = async (seconds: number) => {
      for (let i = 0; i < 20 * seconds; i++) {
        void writeRow(cluster, i % rows, 1000).catch(() => {})
        await cluster.sim.time.advance(50)
      }
      const overview = await overviewOn(cluster, 'n2')
      return {
        ...overview,
        found: overview.findings.find(({ text }) => text.startsWith('divergence'))
      }
    }
    await wipe(cluster, 'n3')
    assert.equal((await writeFor(10)).found, undefined, 'n3 gets every new write')

    cluster.sim.network.cut('n1', 'n3')
    const { found, entropy, repairs } = await writeFor(30)
    assert.match(found?.text ?? '', /^divergence grows faster than repair removes it: n3 misses/)
    assert.match(entropy[0]?.summary ?? '', /the backlog grows by \d+ rows a second$/)
    assert.ok(repairs.some((repair) => repair.rows > 0))
    for (const { etaSeconds } of [...entropy, ...repairs]) assert.equal(etaSeconds, null)

    cluster.sim.network.healAll()
    assert.equal((await writeFor(10)).found, undefined, 'n3 gets every new write again')
  })
}
