import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { setupDangers } from '../../../server/membership/setup-dangers.ts'
import { limitedView } from '../../../server/status/describe-cluster.ts'
import type { Finding } from '../../../server/status/schemas.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import { agreedOverview, describeFrom, wait } from '../status/watched-cluster.ts'
import { OperatedCluster } from './operated-cluster.ts'

/** The findings of one kind in the status of n1, with their severities. */
async function found(cluster: OperatedCluster, kind: Finding['kind']): Promise<string> {
  await wait(cluster, 300)
  const { findings } = (await describeFrom(cluster, 'n1')).overview
  return findings
    .filter((one) => one.kind === kind)
    .map(({ severity, text }) => `${severity}: ${text}`)
    .join('\n')
}

test('a single node serves with the default settings, and its keys get three copies when two nodes join', async () => {
  const cluster = await OperatedCluster.start({ initialMembers: 1, nodes: 3, keys: 10 })
  await cluster.put('n1')
  assert.equal((await agreedOverview(cluster)).health.state, 'healthy')
  assert.match(await found(cluster, 'copies'), /^warning: each key has a single copy:/)

  await cluster.startNodes('n2', 'n3')
  await cluster.commit({ join: ['n2', 'n3'] })
  while (cluster.node('n1').cluster.ring.phase !== 'settled') {
    await cluster.put('n1')
    await wait(cluster, 50)
  }
  await cluster.settled()
  await cluster.assertComplete(3)
  assert.equal(await found(cluster, 'copies'), '')

  await cluster.kill('n2', 'n3')
  await assert.rejects(cluster.put('n1'), { code: 'quorum_unavailable' })
})

test('a single copy on several hosts needs force once, and stays in the status and the plan', async () => {
  const settings = ['replication.n=1']
  const cluster = await OperatedCluster.start({ initialMembers: 1, nodes: 3, keys: 1, settings })
  const danger = /each key has a single copy, although there are several hosts/
  await cluster.startNodes('n2', 'n3')
  await assert.rejects(cluster.commit({ join: ['n2'] }), { message: danger })
  await cluster.commit({}, { force: true })
  await cluster.settled()
  assert.match(await found(cluster, 'copies'), danger)
  const { warnings, notes } = await cluster.plan({ join: ['n3'] })
  assert.deepEqual(warnings, [])
  assert.match(notes.join(), danger)
  assert.doesNotMatch((await cluster.plan({ replicas: 3 })).notes.join(), danger)
})

test('the status names the published secret', async () => {
  const path = join(import.meta.dirname, '../../../deploy/secrets/published-secret')
  const settings = [`cluster.secret=${readFileSync(path, 'utf8').trim()}`]
  const cluster = new SimCluster({ seed: 1, nodes: 1, settings })
  assert.ok(await cluster.start())
  const { findings } = (await cluster.settle(cluster.nodeAt(0).overview.collect())).overview
  assert.ok(findings.some(({ text }) => text.includes('published with the sources')))
})

test('the plan and the status name a cluster.expectedNodes that the cluster outgrows', async () => {
  const unset = ['cluster.expectedNodes=0']
  const cluster = await OperatedCluster.start({ nodes: 4, keys: 1, settingsOf: { n4: unset } })
  assert.equal(await found(cluster, 'identity'), '')
  await cluster.startNodes('n4')
  const { warnings, notes } = await cluster.plan({ join: ['n4'] })
  assert.deepEqual(warnings, [])
  assert.match(notes.join(), /cluster\.expectedNodes of n1, n2 and n3 .* 4 hosts.*set .* to 0/)
  await cluster.commit({})
  await cluster.settled()
  for (const [id, left] of Object.entries({ n1: 'n1, n2 and n3', n2: 'n2 and n3', n3: 'n3' })) {
    assert.match(await found(cluster, 'identity'), new RegExp(`^warning: .*Nodes of ${left} is `))
    await cluster.kill(id)
    cluster.host(id).changeSettings(unset)
    await cluster.startNodes(id)
  }
  assert.equal(await found(cluster, 'identity'), '')
})

test('quorums that stop overlapping at five replicas are named, also if one is the default', async () => {
  const cluster = await OperatedCluster.start({ initialMembers: 5, keys: 0 })
  const quorums = { both: [2, 2], half: [null, 2], fast: [1, 1], sound: [1, 'all'] } as const
  for (const [name, [r, w]] of Object.entries(quorums))
    cluster.node('n1').cluster.setBucket(name, { type: 'siblings', ttlSeconds: null, r, w })
  assert.match(await found(cluster, 'quorums'), /^info: r=1 and w=1 of bucket "fast" [^\n]*$/)

  const { warnings } = await cluster.commit({ replicas: 5 }, { force: true })
  const dangers = [
    'r=2 and w=2 of bucket "both" do not overlap',
    'r=quorum and w=2 of bucket "half" do not overlap'
  ]
  assert.deepEqual(warnings.map((text) => text.split(':')[0]).sort(), dangers)
  await cluster.settled()
  for (const text of dangers)
    assert.ok((await found(cluster, 'quorums')).includes(`warning: ${text}`))
  const { findings } = (await describeFrom(cluster, 'n1')).overview
  const grant = { name: 't', role: 'read', buckets: ['other'], expiresAtMs: 0 } as const
  assert.doesNotMatch(JSON.stringify(limitedView.findings(findings, grant)), /bucket/)
})

test('a missing or overdue backup is named, and does not stop a change', async () => {
  const cluster = await OperatedCluster.start({ keys: 0 })
  assert.match(await found(cluster, 'backups'), /^warning: there is no backup/)
  const { warnings, notes } = await cluster.plan({ set: { n1: { weight: 2 } } })
  assert.deepEqual(warnings, [])
  assert.match(notes.join(), /^there is no backup/)

  const { backupTimes, clock } = cluster.node('n1')
  const backUp = (version: number, daysAgo: number) =>
    backupTimes.put('latest/n1', {
      version,
      startedMs: Math.floor(clock.now() - daysAgo * 86_400_000)
    })
  backUp(1, -1)
  assert.match(await found(cluster, 'backups'), /there is no backup/, 'a wrong clock hides nothing')
  backUp(2, 3)
  assert.match(await found(cluster, 'backups'), /the latest began 3 days ago/)
  backUp(3, 1)
  assert.equal(await found(cluster, 'backups'), '')
})

test('the status counts no tombstones as keys, also after a restart', async () => {
  const cluster = await OperatedCluster.start({
    keys: 10,
    settings: ['tombstones.graceMs=3600000']
  })
  for (const key of cluster.keys.slice(0, 4))
    await cluster.sim.settle(cluster.node('n1').data.delete('b', key, { w: 'all' }))
  await cluster.sim.settle(cluster.host('n2').stop())
  await cluster.startNodes('n2')
  await wait(cluster, 300)
  const { replicas, nodes } = (await describeFrom(cluster, 'n1')).overview
  assert.equal(cluster.rowsOn('n2'), 10)
  assert.deepEqual([replicas.keys, ...nodes.map(({ keys }) => keys)], [6, 6, 6, 6])
})

test('a host that has lost a process is named for a day, even if the others never had more', async () => {
  const cluster = await OperatedCluster.start({ keys: 0 })
  const node = cluster.node('n1')
  const { id, buckets, self, newestLayout } = node.cluster
  assert.ok(self && newestLayout)
  const members = [...node.cluster.members, { ...self, id: 'n1.2', state: 'left' as const }]
  const dangersAfter = (hours: number) => {
    const setup = {
      ...node,
      cluster: { id, buckets, members, newestLayout } as unknown as typeof node.cluster,
      clock: { monotonic: () => 0, now: () => newestLayout.startedMs + hours * 3_600_000 }
    }
    return setupDangers(setup, newestLayout, () => 1).filter(({ kind }) => kind === 'processes')
  }
  assert.match(dangersAfter(23)[0]?.text ?? '', /^host n1 has returned with fewer processes: 1 /)
  assert.deepEqual(dangersAfter(25), [])
})

test('the status names a zone or a region that the cluster cannot lose', async () => {
  const foundWith = async (setting: string, places: string, settings: string[] = []) => {
    const entries = [...places].map((place, i) => [`n${i + 1}`, [`node.${setting}=${place}`]])
    const options = {
      initialMembers: places.length,
      keys: 0,
      settings,
      settingsOf: Object.fromEntries(entries)
    }
    return found(await OperatedCluster.start(options), 'copies')
  }
  assert.match(
    await foundWith('zone', 'aab'),
    /^warning: the cluster cannot lose the zone a: [^\n]*$/
  )
  assert.equal(await foundWith('zone', 'abc'), '')
  assert.equal(await foundWith('zone', 'aaa'), '')
  const twoRegions = ['replication.regions=a=2,b=1']
  assert.match(
    await foundWith('region', 'aab', twoRegions),
    /^info: the cluster cannot lose the region a: [^\n]*$/
  )
})

test('a change that adds a second zone needs no force', async () => {
  const cluster = await OperatedCluster.start({ keys: 0, settingsOf: { n4: ['node.zone=b'] } })
  await cluster.startNodes('n4')
  assert.deepEqual((await cluster.plan({ join: ['n4'] })).warnings, [])
})

test('the plan notes a change that takes the twins of members, and no other', async () => {
  const cluster = await OperatedCluster.start({ keys: 1 })
  await cluster.startNodes('n4', 'n5', 'n6')
  const noteOn = async (request: Parameters<typeof cluster.plan>[0]) =>
    (await cluster.plan(request)).notes.find((note) => note.includes('twin')) ?? ''
  assert.match(await noteOn({ join: ['n4'] }), /^n1, n2, n3 and n4 are left without a twin/)
  assert.equal(await noteOn({ join: ['n5', 'n6'] }), '')

  const four = await OperatedCluster.start({ initialMembers: 4, keys: 1 })
  await four.startNodes('n5')
  assert.doesNotMatch((await four.plan({ join: ['n5'] })).notes.join(), /twin/)
})

test('the plan omits the twins of a cluster without backups only while it is small', async (t) => {
  const cluster = await OperatedCluster.start({
    keys: 60,
    settings: ['backup.warnIfMissing=false']
  })
  await cluster.startNodes('n4')
  const notes = async () => (await cluster.plan({ join: ['n4'] })).notes.join()
  assert.doesNotMatch(await notes(), /twin/)
  t.mock.method(cluster.node('n1').trees, 'keysIn', () => 100_000_000)
  assert.match(await notes(), /twin/)
})
