import assert from 'node:assert/strict'
import { test } from 'node:test'
import { partitionOf } from '../../../ring/ring-position.ts'
import { OperatedCluster } from '../membership/operated-cluster.ts'
import { agreedOverview, describeFrom, repairOn, wait } from './watched-cluster.ts'

const noRepair = ['repair.enabled=false', 'hints.enabled=false', 'readRepair.mode=off']

/** The shares of the partitions in which requests really fail. */
async function failingShares(cluster: OperatedCluster) {
  const { data, partitions } = cluster.node('n1')
  const keys = new Map<number, string>()
  for (let i = 0; keys.size < partitions; i++) {
    keys.set(partitionOf(data.checkKey('b', `probe-${i}`).ringPosition, partitions), `probe-${i}`)
  }
  const value = { value: Buffer.from('x'), contentType: 'text/plain', meta: [] }
  const share = async (request: (key: string) => Promise<unknown>) => {
    const all = Promise.allSettled([...keys.values()].map(async (key) => request(key)))
    return (
      (await cluster.sim.settle(all)).filter(({ status }) => status === 'rejected').length /
      partitions
    )
  }
  const unreadable = await share((key) => data.get('b', key, {}))
  return { unreadable, unwritable: await share((key) => data.put('b', key, value)) }
}

for (const { initialMembers, sloppy, dead, state, summary } of [
  {
    initialMembers: 3,
    sloppy: true,
    dead: [],
    state: 'healthy',
    summary: /^all data can be read and written$/
  },
  {
    initialMembers: 3,
    sloppy: true,
    dead: ['n3'],
    state: 'degraded',
    summary: /^n3 is down\. Every key still has two of its three copies$/
  },
  {
    initialMembers: 3,
    sloppy: true,
    dead: ['n2', 'n3'],
    state: 'unavailable',
    summary: /^n2 and n3 are down\. No key can be read or written$/
  },
  {
    initialMembers: 5,
    sloppy: true,
    dead: ['n2', 'n3'],
    state: 'degraded',
    summary: /^n2 and n3 are down\. Every key still has at least one of its three copies$/
  },
  {
    initialMembers: 5,
    sloppy: true,
    dead: ['n2', 'n3', 'n5'],
    state: 'unavailable',
    summary: /^n2, n3 and n5 are down\. \d+ % of the keys cannot be read$/
  },
  {
    initialMembers: 5,
    sloppy: false,
    dead: ['n2', 'n3'],
    state: 'unavailable',
    summary: /^n2 and n3 are down\. \d+ % of the keys cannot be read or written$/
  }
]) {
  test(`${dead.length} of ${initialMembers} dead, sloppy ${sloppy}: the health is what clients meet`, async () => {
    const settings = [`replication.sloppy=${sloppy}`]
    const cluster = await OperatedCluster.start({
      initialMembers,
      keys: 5,
      partitions: 32,
      settings
    })
    await cluster.kill(...dead)
    const { health } = await agreedOverview(cluster)
    assert.equal(health.state, state)
    assert.match(health.summary, summary)
    assert.deepEqual(
      cluster.node('n1').overview.describeAlone().health,
      health,
      'as in the metrics'
    )
    const { unreadable, unwritable } = health
    assert.deepEqual({ unreadable, unwritable }, await failingShares(cluster))
  })
}

test('a difference that one node has found is known everywhere, until any node repairs it', async () => {
  const cluster = await OperatedCluster.start({ keys: 100, settings: noRepair })
  await cluster.kill('n3')
  // Overwriting the keys leaves their number as it is.
  cluster.keys.length = 0
  for (let i = 0; i < 100; i++) await cluster.put('n1')
  await cluster.startNodes('n3')
  await repairOn(cluster, 'n3', true)
  const found = await agreedOverview(cluster)
  assert.equal(found.health.state, 'degraded')
  assert.equal(found.replicas.summary, 'n3 differs from the other replicas in 16 of 16 partitions')
  const { map } = await describeFrom(cluster, 'n1')
  const differing = map.nodes.map(({ states }) => states.filter((s) => s === 'differs').length)
  assert.deepEqual(differing, [0, 0, 16])

  // The ledger of n3 still says that it differs from n2.
  await repairOn(cluster, 'n1')
  const { health, replicas, history } = await agreedOverview(cluster)
  assert.deepEqual(
    [health.state, replicas.summary, replicas.keys],
    ['healthy', 'no replica is known to be out of sync', 100]
  )
  const repairs = history.filter(({ kind }) => kind === 'repair')
  assert.deepEqual(
    repairs.map(({ subject, outcome }) => `${subject} ${outcome}`),
    ['incremental repair on n1 done', 'dry run on n3 done']
  )
  assert.match(repairs[0]?.detail ?? '', /^100 differences, 100 rows shipped/)
})

test('a repair on another node is seen to progress partition by partition', async () => {
  const settings = [...noRepair, 'repair.maxBytesPerSecond=65536']
  const cluster = await OperatedCluster.start({ keys: 50, settings })
  await cluster.kill('n3')
  const request = { value: Buffer.alloc(500), contentType: 'text/plain', meta: [] }
  for (let round = 0; round < 30; round++) {
    const puts = Array.from({ length: 100 }, (_, i) =>
      cluster.node('n1').data.put('b', `${round}-${i}`, request)
    )
    await cluster.sim.settle(Promise.all(puts))
  }
  await cluster.startNodes('n3')
  cluster
    .node('n3')
    .repair.service.runs.start({ mode: 'incremental', dryRun: false, partitions: null })
  const left = new Set<number>()
  for (;;) {
    await wait(cluster, 500)
    const { overview, map } = await describeFrom(cluster, 'n1')
    if (overview.repairs.length === 0) break
    assert.deepEqual(
      overview.repairs.map(({ node }) => node),
      ['n3']
    )
    // The repair ends with a comparison with the second peer, when n3 has all its rows already.
    const hasAllRows = (overview.repairs[0]?.rows ?? 0) >= 3000
    if (!hasAllRows) assert.notEqual(overview.health.state, 'healthy')
    left.add(map.nodes[2]?.states.filter((state) => state === 'repairing').length ?? 0)
  }
  assert.ok(left.size >= 5, `partitions left: ${[...left]}`)
})

test('a cut between two running nodes is not a dead node', async () => {
  const cluster = await OperatedCluster.start({ keys: 1 })
  cluster.sim.network.cut('n1', 'n3')
  await wait(cluster, 15_000)
  for (const id of ['n1', 'n2', 'n3']) {
    const { health, findings } = (await describeFrom(cluster, id)).overview
    assert.deepEqual([health.state, health.copiesMissing], ['degraded', 0])
    assert.match(findings[0]?.text ?? '', /^n[13] cannot reach n[13]$/)
  }
  const { digest } = cluster.node('n2').history
  await wait(cluster, 30_000)
  assert.equal(cluster.node('n2').history.digest, digest, 'the two do not argue about their alarms')
})

test('the history survives restarts and lost disks, and ends what a crash has interrupted', async () => {
  const cluster = await OperatedCluster.start({ keys: 1 })
  await wait(cluster, 6000)
  cluster
    .node('n1')
    .history.record({ kind: 'backup', id: 'b1', subject: 'backup to /b', outcome: 'running' })
  await wait(cluster, 1000)
  await cluster.kill('n1')
  await wait(cluster, 3000)
  const lines = async () =>
    (await agreedOverview(cluster)).history.map(({ subject, outcome }) => `${subject}: ${outcome}`)
  assert.deepEqual(await lines(), ['n1 is down: raised', 'backup to /b: interrupted'])
  cluster.host('n2').crash()
  cluster.host('n3').crash()
  cluster.host('n1').replaceDisk(new Map())
  await cluster.startNodes('n2', 'n3', 'n1')
  await wait(cluster, 30_000)
  const expected = ['n1 is down: resolved', 'backup to /b: interrupted']
  assert.deepEqual((await lines()).slice(-2), expected)
})

test('a membership change shows in the map and in the history', async () => {
  const cluster = await OperatedCluster.start({ keys: 20 })
  await cluster.startNodes('n4')
  const { findings } = await agreedOverview(cluster)
  assert.equal(findings.find(({ kind }) => kind === 'members')?.text, 'n4 is waiting to join')
  await cluster.commit({ join: ['n4'] })
  cluster.host('n4').crash()
  await wait(cluster, 5000)
  const { change, waits } = await agreedOverview(cluster)
  assert.equal(change?.phase, 'filling')
  assert.match(
    waits.find(({ what }) => what.includes('change'))?.waitsFor ?? '',
    /^n4, which is down/
  )
  await cluster.startNodes('n4')
  await cluster.settled()
  const { history } = await agreedOverview(cluster)
  assert.equal(history.find(({ subject }) => subject === 'join n4')?.outcome, 'done')
})
