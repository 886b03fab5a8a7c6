import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { test } from 'node:test'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import { OperatedCluster } from '../../server/membership/operated-cluster.ts'
import { create, filesIn, finish, succeed, temporaryTarget } from '../backed-up-cluster.ts'

test('an incomplete backup is refused, or counts for nothing', async (t) => {
  const [cluster, target] = [
    await OperatedCluster.start({ keys: 5, partitions: 8 }),
    temporaryTarget(t)
  ]
  const { jobs, schedule } = cluster.node('n1').backup
  await cluster.kill('n3')
  const { backup: complete } = await create(cluster, { target })
  const hasty = { type: 'siblings', ttlSeconds: null, r: null, w: 1 } as const
  await cluster.sim.settle(changeBucket(cluster.node('n1'), 'hasty', hasty))
  await cluster.sim.time.advance(60_000)
  const refused = await finish(cluster, jobs.create({ target, keep: '1' }))
  assert.match(refused.reason ?? '', /n3: it is down.*--allow-incomplete/)
  assert.deepEqual(await filesIn(target, 'manifests'), [complete])
  for (let run = 0; run < 2; run++) {
    const saved = await finish(cluster, jobs.create({ target, keep: '1', allowIncomplete: true }))
    assert.match(`${saved.state} ${saved.reason}`, /^failed backup .* is incomplete/)
  }
  const { backups } = await jobs.list({ target })
  assert.deepEqual(
    backups.map((one) => [one.complete, ...one.missingNodes]),
    [[true], [false, 'n3']]
  )
  assert.ok((schedule.ageMs ?? 0) >= 60_000)
  assert.match((await finish(cluster, jobs.verify({ target }))).reason ?? '', /is incomplete/)
  assert.match(
    (await finish(cluster, jobs.restore({ target }))).reason ?? '',
    new RegExp(`nothing was restored.*--backup ${complete}`)
  )
  assert.equal(
    (await succeed(cluster, jobs.restore({ target, allowIncomplete: true }))).restored,
    5
  )
  await cluster.startNodes('n3')
  assert.equal((await create(cluster, { target, keep: '1' })).removed.length, 2)
})

test('a target that has vanished is an error until the operator starts afresh', async (t) => {
  const [cluster, target] = [
    await OperatedCluster.start({ keys: 5, partitions: 8 }),
    temporaryTarget(t)
  ]
  await cluster.kill('n3')
  await create(cluster, { target })
  await rm(target, { recursive: true })
  await cluster.sim.time.advance(1000)
  await cluster.kill('n1', 'n2')
  await cluster.startNodes('n1', 'n2', 'n3')
  await cluster.sim.time.advance(5000)
  for (const id of ['n1', 'n2', 'n3']) {
    const { jobs } = cluster.node(id).backup
    assert.match(
      (await finish(cluster, jobs.create({ target }))).reason ?? '',
      /has vanished.*--start-afresh/
    )
    await assert.rejects(jobs.list({ target }), /has vanished/)
  }
  assert.ok(!existsSync(target))
  await create(cluster, { target, startAfresh: true })
  await create(cluster, { target }, 'n2')
})

test('the schedule saves one incomplete backup in an interval, and then a complete one', async (t) => {
  const target = temporaryTarget(t)
  const cluster = await OperatedCluster.start({
    keys: 3,
    partitions: 8,
    settings: ['replication.w=1']
  })
  await cluster.kill('n1', 'n3')
  cluster.host('n1').changeSettings([`backup.target=${target}`])
  await cluster.startNodes('n1')
  const { jobs } = cluster.node('n1').backup
  const attempt = async (number: number) => {
    while (jobs.all.length <= number) await cluster.sim.time.advance(1000)
    const job = jobs.all[number]
    assert.ok(job)
    const { state, backup } = await finish(cluster, job)
    return [state, backup !== null]
  }
  assert.deepEqual(await attempt(0), ['failed', true])
  assert.deepEqual(await attempt(1), ['failed', false])
  await cluster.startNodes('n3')
  assert.deepEqual(await attempt(2), ['done', true])
})
