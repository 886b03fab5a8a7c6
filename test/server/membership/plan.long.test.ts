import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { StageRequest } from '../../../server/membership/membership-admin.ts'
import { OperatedCluster } from './operated-cluster.ts'

const inZones = (...zones: readonly string[]) =>
  Object.fromEntries(zones.map((zone, i) => [`n${i + 1}`, [`node.zone=${zone}`]]))

async function warningsOf(cluster: OperatedCluster, request: StageRequest): Promise<string> {
  const { warnings } = await cluster.plan(request)
  await cluster.sim.settle(cluster.node('n1').membership.discard())
  return warnings.join('\n')
}

test('a plan names its dangers, and a commit refuses them without force', async () => {
  const cluster = await OperatedCluster.start({
    initialMembers: 4,
    settingsOf: inZones('a', 'b', 'c', 'a')
  })
  await cluster.startNodes('n5')
  assert.equal(await warningsOf(cluster, { leave: ['n4'] }), '')
  assert.match(await warningsOf(cluster, { leave: ['n3'] }), /^too few zones: 2 for 3 replicas/)
  assert.match(
    await warningsOf(cluster, { leave: ['n3', 'n4'] }),
    /^3 replicas need 3 nodes, and there would be 2/
  )
  assert.match(await warningsOf(cluster, { replicas: 5 }), /^5 replicas need 5 nodes/)
  assert.match(await warningsOf(cluster, { remove: ['n4'] }), /^n4 is running/)
  cluster.node('n1').cluster.setBucket('strict', { type: 'siblings', ttlSeconds: null, r: 1, w: 3 })
  assert.match(
    await warningsOf(cluster, { replicas: 2 }),
    /^r=1 and w=3 of bucket "strict" ask for too many replicas: a key has 2/
  )
  assert.match(
    await warningsOf(cluster, { replicas: 4 }),
    /^r=1 and w=3 of bucket "strict" do not overlap/
  )
  cluster.host('n5').disk.freeBytes = 256 * 2 ** 20 + 100
  await cluster.sim.time.advance(5000)
  assert.match(await warningsOf(cluster, { join: ['n5'] }), /^the disk of n5 is too small/)
  await cluster.kill('n4')
  assert.match(await warningsOf(cluster, { leave: ['n4'] }), /^n4 does not answer/)

  await assert.rejects(cluster.commit({ remove: ['n4'], leave: ['n3'] }), {
    code: 'plan_has_warnings'
  })
  assert.equal((await cluster.status()).layout, 0)
  await cluster.commit({}, { force: true })
  await cluster.settled()
  await cluster.assertComplete(2)
})

test('a commit carries out only the plan that was shown, on any node', async () => {
  const cluster = await OperatedCluster.start()
  await cluster.startNodes('n4', 'n5')
  const commit = (digest: string) =>
    cluster.sim.settle(cluster.node('n3').membership.commit({ digest }))
  await assert.rejects(commit((await cluster.plan({})).digest), /nothing is staged/)
  const shown = await cluster.plan({ join: ['n4'] })
  const next = await cluster.plan({ join: ['n5'] }, 'n2')
  await assert.rejects(commit(shown.digest), { code: 'plan_changed' })
  assert.deepEqual(await commit(next.digest), { layout: 1 })
  await cluster.settled()
  const { ring } = cluster.node('n4').cluster
  for (const { id, after } of next.partitions) assert.deepEqual(ring.replicas(id), after)
})

test('force does not accept a danger that arose after the plan was shown', async () => {
  const cluster = await OperatedCluster.start({ initialMembers: 4, keys: 1 })
  const { digest } = await cluster.plan({ leave: ['n4'] })
  await cluster.kill('n2')
  const commit = cluster.node('n1').membership.commit({ digest, force: true })
  await assert.rejects(cluster.sim.settle(commit), { code: 'plan_changed' })
})

test('steps that are staged on two nodes at once are both kept', async () => {
  const cluster = await OperatedCluster.start({ keys: 1 })
  await cluster.startNodes('n4', 'n5')
  const stage = (id: string, joiner: string) =>
    cluster.node(id).membership.stage({ join: [joiner] })
  await cluster.sim.settle(Promise.all([stage('n1', 'n4'), stage('n2', 'n5')]))
  const { staged } = await cluster.status('n3')
  assert.deepEqual(staged.map((step) => 'node' in step && step.node).sort(), ['n4', 'n5'])
})

test('a commit during the filling carries the earlier steps along', async () => {
  const cluster = await OperatedCluster.start({
    settings: ['repair.maxBytesPerSecond=1KiB'],
    keys: 200
  })
  await cluster.startNodes('n4', 'n5')
  await cluster.commit({ join: ['n4'] })
  const { changes } = await cluster.commit({ join: ['n5'] })
  assert.deepEqual(
    changes,
    ['n4', 'n5'].map((node) => ({ action: 'join', node }))
  )
  await cluster.settled()
  assert.deepEqual(await cluster.outcomes(), ['superseded', 'completed'])
  await cluster.assertComplete()
})

test('an impossible step is refused, and stages nothing', async () => {
  const cluster = await OperatedCluster.start({ keys: 1 })
  await cluster.startNodes('n4')
  const refused: readonly (readonly [StageRequest, RegExp])[] = [
    [{ join: ['n9'] }, /there is no node n9; the cluster knows n1, n2, n3, n4/],
    [{ leave: ['n1', 'n2', 'n3'] }, /would leave no node/],
    [{ join: ['n4'], leave: ['n4'] }, /n4 is named twice/],
    [{ replace: { n1: 'n2' } }, /n2 cannot replace n1: it is a member already/],
    [{ set: { n4: { weight: 2 } } }, /cannot change node n4: it is not a member/]
  ]
  for (const [request, message] of refused) {
    await assert.rejects(cluster.plan(request), { code: 'impossible_change', message })
  }
  assert.deepEqual((await cluster.status()).staged, [])
  assert.deepEqual(await cluster.sim.settle(cluster.node('n1').membership.cancel()), {
    layout: null
  })
})

test('a new replica is filled from its own zone', async () => {
  const cluster = await OperatedCluster.start({ settingsOf: inZones('a', 'b', 'c', 'b') })
  await cluster.startNodes('n4')
  const { moves } = await cluster.commit({ join: ['n4'] })
  assert.deepEqual(
    moves.map(({ from, partitions }) => [from, partitions]),
    [['n2', 8]]
  )
  await cluster.settled()
  const { byPeer } = cluster.node('n4').repair.service.totals
  const sources = [...byPeer].filter(([, { counters }]) => counters.rowsReceived > 0)
  assert.deepEqual(
    sources.map(([id, { counters }]) => [id, counters.rowsReceived]),
    [['n2', moves[0]?.rows]]
  )
})

test('zone, weight and replicas are facts, and a setting that contradicts them names the command', async () => {
  const cluster = await OperatedCluster.start({
    initialMembers: 5,
    settingsOf: { n6: ['replication.n=2'] }
  })
  await cluster.startNodes('n6')
  assert.match(cluster.log.join('\n'), /replication.n 2 is ignored.*`anneal node replicas 2`/)
  await cluster.commit({ join: ['n6'], set: { n6: { zone: 'b', weight: 2 } }, replicas: 4 })
  await cluster.settled()
  await cluster.assertComplete(4)
  await cluster.kill('n6')
  await cluster.startNodes('n6')
  const { members, replicas } = await cluster.status('n6')
  assert.deepEqual([replicas, members[5]?.zone, members[5]?.weight], [4, 'b', 2])
  assert.match(cluster.log.join('\n'), /node.weight 1 is ignored.*`anneal node set n6 --weight 1`/)
})

test('nodes with autoJoin that start together join in one change, and one that left stays outside', async () => {
  const auto = ['cluster.autoJoin=true']
  const cluster = await OperatedCluster.start({ settingsOf: { n4: auto, n5: auto } })
  const ring = () => cluster.node('n1').cluster.ring
  await cluster.startNodes('n4', 'n6')
  await cluster.sim.time.advance(2000)
  await cluster.startNodes('n5')
  await cluster.until('they join', () => ring().memberIds.length > 3)
  await cluster.settled()
  assert.deepEqual(
    [(await cluster.status()).layout, ring().memberIds],
    [1, ['n1', 'n2', 'n3', 'n4', 'n5']]
  )
  await cluster.commit({ leave: ['n5'] })
  await cluster.sim.time.advance(30_000)
  assert.deepEqual([ring().phase, ring().memberIds.length], ['settled', 4])
  await cluster.kill('n5')
  await cluster.startNodes('n5')
  await cluster.until('it joins again', () => ring().memberIds.length === 5)
  await cluster.settled()
  await cluster.assertComplete()
})

test('a full disk stops the filling, and the status names it', async () => {
  const cluster = await OperatedCluster.start()
  await cluster.startNodes('n4')
  const { disk } = cluster.host('n4')
  disk.freeBytes = 100 * 2 ** 20
  await cluster.sim.time.advance(5000)
  await cluster.commit({ join: ['n4'] }, { force: true })
  await cluster.sim.time.advance(60_000)
  assert.match(
    (await cluster.status()).change?.waitingFor[0]?.reason ?? '',
    /is receiving its data; .*disk/
  )
  disk.freeBytes = 2 ** 40
  await cluster.settled()
  await cluster.assertComplete()
})

test('all nodes agree on the digest when a weight is staged before a zone', async () => {
  const cluster = await OperatedCluster.start({ keys: 1 })
  await cluster.plan({ set: { n1: { weight: 2 } } })
  const { digest } = await cluster.plan({ set: { n1: { zone: 'b' } } })
  assert.equal((await cluster.sim.settle(cluster.node('n2').membership.plan())).digest, digest)
})

test('a plan says why partitions move, and warns when the members outgrow them', async () => {
  const cluster = await OperatedCluster.start({ initialMembers: 4, partitions: 8, keys: 0 })
  await cluster.startNodes('n5', 'n6')
  assert.equal(await warningsOf(cluster, { join: ['n5'] }), '')
  const { warnings, reasons } = await cluster.plan({ join: ['n5', 'n6'] })
  assert.match(warnings.join(), /^8 partitions are too few for 6 members/)
  assert.match(reasons.join(), /splits, and a new group of/)
})

test('a change needs no member of another group that is down too', async () => {
  const cluster = await OperatedCluster.start({ initialMembers: 6, partitions: 16, keys: 0 })
  const { groups } = cluster.node('n1').overview.describeAlone().tolerance
  const [own = [], other = []] = groups.map(({ members }) => members.filter((id) => id !== 'n1'))
  const [a = '', b = '', c = ''] = [other[0], other[1], own[0]]
  await cluster.kill(a, c)
  assert.equal(await warningsOf(cluster, { remove: [a, c] }), '')
  await cluster.kill(b)
  await cluster.startNodes('n7')
  const warnings = await warningsOf(cluster, { replace: { n1: 'n7' } })
  assert.match(warnings, new RegExp(`no reachable majority.*bring back ${a}, ${b}, or`))
})
