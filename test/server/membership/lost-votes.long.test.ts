import assert from 'node:assert/strict'
import { test } from 'node:test'
import { noBytes } from '../../../core/bytes.ts'
import type { AnnealError } from '../../../core/errors.ts'
import { changeBucket, dropBucket } from '../../../server/data/change-bucket.ts'
import { watermarkReportOf } from '../../../server/node/node-api.ts'
import type { ChangeFunction } from '../../../server/paxos/command.ts'
import { ownRequest } from '../../../server/process/request-record.ts'
import { describeFrom, wait } from '../status/watched-cluster.ts'
import { OperatedCluster } from './operated-cluster.ts'

const append: ChangeFunction = {
  name: 'append a dot',
  isReadOnly: false,
  apply(current) {
    const bytes = Buffer.alloc((current?.bytes.length ?? 0) + 1, '.')
    return { next: { bytes, contentType: 'text/plain', meta: [], expiresAtMs: 0 }, result: bytes }
  }
}
const loss = /acknowledged writes may be lost/

/** Appends to keys in all partitions. Returns the new length of each, or what its error says about the outcome. */
function appendToEach(cluster: OperatedCluster) {
  const { data, requests, clock } = cluster.node('n1')
  const outcomes = Array.from({ length: 64 }, (_, i) =>
    requests.commands
      .run(
        data.checkKey('c', `k${i}`),
        { change: append, argument: noBytes },
        ownRequest(clock, 3000)
      )
      .then(
        ({ result }) => result.length,
        ({ details }: AnnealError) => (details['applied'] === false ? 'not applied' : 'unknown')
      )
  )
  return cluster.sim.settle(Promise.all(outcomes))
}

async function appendToAll(cluster: OperatedCluster) {
  return [...new Set(await appendToEach(cluster))]
}

async function startCluster(initialMembers = 3): Promise<OperatedCluster> {
  const cluster = await OperatedCluster.start({ initialMembers, keys: 0, partitions: 8 })
  cluster.sim.onNodeUp = ({ node }) => node?.requests.commands.register([append])
  for (const host of cluster.sim.nodes) cluster.sim.onNodeUp(host)
  await cluster.sim.settle(changeBucket(cluster.node('n1'), 'c', { type: 'consistent' }))
  assert.deepEqual(await appendToAll(cluster), [1])
  await wait(cluster, 1000)
  return cluster
}

async function loseDisks(cluster: OperatedCluster, dead: string[], wiped: string[]) {
  await cluster.kill(...dead, ...wiped)
  for (const id of wiped) cluster.host(id).replaceDisk(new Map())
  await cluster.startNodes(...wiped)
  await wait(cluster, 10_000)
}

async function votesOf(cluster: OperatedCluster) {
  const { health, findings } = (await describeFrom(cluster, 'n1')).overview
  return { state: health.state, finding: findings.find(({ kind }) => kind === 'votes') }
}

const disasters = [
  { dead: ['n2'], wiped: ['n3'], cause: 'n2 is down, and n3 has lost data' },
  { dead: [], wiped: ['n2', 'n3'], cause: 'n2 and n3 have lost data' }
]

for (const { dead, wiped, cause } of disasters) {
  for (const change of [{ remove: ['n2'] }, { replace: { n2: 'n4' } }]) {
    test(`if ${cause}, the status says so, and a forced ${Object.keys(change)} helps`, async () => {
      const cluster = await startCluster()
      await loseDisks(cluster, dead, wiped)
      const { state, finding } = await votesOf(cluster)
      assert.equal(state, 'unavailable')
      assert.equal(
        finding?.text,
        `consistent keys have no quorum in 8 partitions (0, 1, 2, 3, 4 and 3 more): ${cause}`
      )
      assert.match(finding.advice, /`anneal recover`, which may lose/)
      assert.equal(watermarkReportOf(cluster.node('n3')).awaitingBallots, 8)
      const metrics = await cluster.node('n3').metrics.scrape().metrics()
      assert.match(metrics, /^anneal_consistent_partitions_abstaining 8$/m)
      const failures = await appendToEach(cluster)
      assert.ok(failures.every((outcome) => typeof outcome === 'string'))

      await cluster.kill('n2')
      await cluster.startNodes('n4')
      await assert.rejects(cluster.commit(change), loss)
      await cluster.commit({}, { force: true })
      await cluster.settled()
      await wait(cluster, 1000)
      assert.equal((await votesOf(cluster)).finding, undefined)
      for (const [i, length] of (await appendToEach(cluster)).entries())
        assert.ok(length === 2 || (length === 3 && failures[i] === 'unknown'), `k${i}: ${length}`)
    })
  }
}

test('a dead minority is replaced without force', async () => {
  const cluster = await startCluster()
  await cluster.kill('n2')
  assert.deepEqual(await votesOf(cluster), { state: 'degraded', finding: undefined })
  await cluster.startNodes('n4')
  await cluster.commit({ replace: { n2: 'n4' } })
  await cluster.settled()
  assert.deepEqual(await appendToAll(cluster), [2])
})

test('a forced removal on a node that is cut off does not give up the members that it cannot reach', async () => {
  const cluster = await startCluster(4)
  await cluster.put('n1', 'all')
  for (const id of ['n2', 'n3', 'n4']) cluster.sim.network.cut('n1', id)
  await wait(cluster, 10_000)
  // Members that were given up would never be admitted again, because they know of this drop.
  await cluster.sim.settle(dropBucket(cluster.node('n3'), 'b'))
  await cluster.kill('n2')
  await cluster.commit({ remove: ['n2'] }, { force: true })
  cluster.sim.network.healAll()
  await cluster.settled()
  await cluster.until('all are ready', () => cluster.running.every((one) => one.lifecycle.isReady))
  assert.deepEqual(await appendToAll(cluster), [2])
})

test('load does not pause repair on the peers of a replica that waits for its vote', async () => {
  const cluster = await startCluster()
  const { governor } = cluster.node('n1').repair
  await cluster.until('the recovery of the start is over', () => !governor.load.isUrgent)
  await cluster.kill('n2', 'n3')
  assert.ok(!governor.load.isUrgent)
  void cluster.host('n2').start()
  await cluster.until('repair is urgent', () => governor.load.isUrgent)
  await cluster.until('repair is no longer urgent', () => !governor.load.isUrgent)
  assert.deepEqual(await appendToAll(cluster), [2])
})

test('repair stays urgent while a peer lacks its vote, even if there is nothing to send', async () => {
  const cluster = await startCluster()
  const { governor } = cluster.node('n1').repair
  await loseDisks(cluster, ['n2'], ['n3'])
  await cluster.until('the recovery is over', () => !governor.budget.isRecovering)
  await wait(cluster, 1000)
  assert.ok(!governor.budget.isRecovering)
  assert.ok(governor.load.isUrgent)
})

test('a membership change says that it waits for votes', async () => {
  const cluster = await startCluster()
  await loseDisks(cluster, [], ['n2', 'n3'])
  await cluster.startNodes('n4')
  await cluster.commit({ join: ['n4'] })
  await wait(cluster, 20_000)
  const { change } = await cluster.status()
  assert.match(change?.waitingFor[0]?.reason ?? '', /consistent keys/)
})

test('without a consistent bucket, neither the status nor a plan mentions votes', async () => {
  const cluster = await OperatedCluster.start({ keys: 0, partitions: 8 })
  await loseDisks(cluster, ['n2'], ['n3'])
  assert.equal((await votesOf(cluster)).finding, undefined)
  await cluster.startNodes('n4')
  assert.deepEqual((await cluster.plan({ replace: { n2: 'n4' } })).warnings, [])
})
