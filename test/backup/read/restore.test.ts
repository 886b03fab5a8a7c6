import assert from 'node:assert/strict'
import { mkdir, readdir, symlink } from 'node:fs/promises'
import { test } from 'node:test'
import { claimDirectory } from '../../../server/process/directory-format.ts'
import { OperatedCluster } from '../../server/membership/operated-cluster.ts'
import { Watcher } from '../../simulator/workload/watcher.ts'
import { memoryTarget } from '../../simulator/world/memory-target.ts'
import { create, finish, succeed, temporaryTarget } from '../backed-up-cluster.ts'

test('a new cluster gets every key of a backup', async (t) => {
  const [lost, target] = [await OperatedCluster.start({ keys: 5 }), temporaryTarget(t)]
  await create(lost, { target })
  const cluster = await OperatedCluster.start({ seed: 2, keys: 0 })
  await succeed(cluster, cluster.node('n1').backup.jobs.restore({ target }))
  for (const key of lost.keys) {
    const { siblings } = await cluster.sim.settle(cluster.node('n2').data.get('b', key, {}))
    assert.deepEqual(
      siblings.map(({ value }) => String(Buffer.from(value ?? []))),
      [key]
    )
  }
})

test('a restore into the same cluster expires the cursors of its bucket', async (t) => {
  const [cluster, target] = [await OperatedCluster.start({ keys: 1 }), temporaryTarget(t)]
  const watcher = new Watcher('b')
  watcher.connect(cluster.node('n2'))
  await create(cluster, { target })
  await succeed(cluster, cluster.node('n1').backup.jobs.restore({ target, bucket: 'b' }))
  await cluster.until('the cursor expires', () => watcher.ending?.code === 'cursor_expired')
})

test('the schedule of a new cluster waits until the backups of the lost one are restored', async () => {
  const lost = await OperatedCluster.start({ keys: 40, partitions: 8 })
  await create(lost, { target: memoryTarget })
  const cluster = await OperatedCluster.start({ seed: 2, keys: 0, partitions: 8 })
  for (const [path, file] of lost.sim.targetFiles) cluster.sim.targetFiles.set(path, file)
  await cluster.kill('n1')
  cluster.host('n1').changeSettings([`backup.target=${memoryTarget}`, 'backup.intervalMs=60000'])
  await cluster.startNodes('n1')
  const { jobs } = cluster.node('n1').backup
  await cluster.sim.time.advance(70_000)
  const restore = jobs.restore({ maxBytesPerSecond: 3 })
  assert.equal((await cluster.sim.settle(jobs.ended(restore), 600_000)).state, 'done')
  assert.ok(restore.nowMs() - restore.startedMs > 70_000)
  assert.deepEqual(jobs.all, [restore])
  await cluster.until('the schedule has run', () => jobs.all[1]?.state === 'done')
})

/** A cluster with a backup of its keys, in which n1 takes one more every minute, into another target. */
async function scheduledCluster() {
  const cluster = await OperatedCluster.start({ keys: 40, partitions: 8 })
  await create(cluster, { target: memoryTarget })
  await cluster.kill('n1')
  const settings = [`backup.target=${memoryTarget}/nightly`, 'backup.intervalMs=60000']
  cluster.host('n1').changeSettings(settings)
  await cluster.startNodes('n1')
  return { cluster, jobs: cluster.node('n1').backup.jobs }
}

test('the schedule waits for a restore that another node reads from another target', async () => {
  const { cluster, jobs } = await scheduledCluster()
  await cluster.until('the schedule has run', () => jobs.all[0]?.state === 'done')
  const other = cluster.node('n2').backup.jobs
  const restore = other.restore({ target: memoryTarget, maxBytesPerSecond: 3 })
  assert.equal((await cluster.sim.settle(other.ended(restore), 600_000)).state, 'done')
  assert.ok(restore.nowMs() - restore.startedMs > 70_000)
  assert.equal(jobs.all.length, 1)
  await cluster.until('the schedule has run again', () => jobs.all[1]?.state === 'done')
})

test('a restore cancels the scheduled backup that is running', async () => {
  const { cluster, jobs } = await scheduledCluster()
  const start = jobs.create.bind(jobs)
  jobs.create = (request) => start({ ...request, maxBytesPerSecond: 3 })
  await cluster.until('the schedule runs', () => jobs.all.length > 0)
  const other = cluster.node('n2').backup.jobs
  await cluster.sim.settle(other.ended(other.restore({ target: memoryTarget })))
  assert.equal(jobs.all[0]?.state, 'cancelled')
  assert.match(jobs.all[0]?.reason ?? '', /a restore has begun/)
})

test("a backup into a node's data directory is refused, also through a link", async (t) => {
  const [cluster, root] = [await OperatedCluster.start({ keys: 1 }), temporaryTarget(t)]
  await mkdir(`${root}/n1`, { recursive: true })
  await claimDirectory(`${root}/n2`)
  await symlink(`${root}/n1`, `${root}/link`)
  await cluster.kill('n1')
  cluster.host('n1').changeSettings([`node.data=${root}/n1`])
  await cluster.startNodes('n1')
  const { jobs } = cluster.node('n1').backup
  for (const folder of ['n1', 'n1/backups', 'n2/backups', 'link/new/backups']) {
    const { state, reason } = await finish(cluster, jobs.create({ target: `${root}/${folder}` }))
    assert.equal(state, 'failed')
    assert.match(reason ?? '', /inside a node's data directory/)
  }
  assert.deepEqual(await readdir(`${root}/n1`), [])
  await create(cluster, { target: `${root}/n1-backups` })
})

test('a restore of a prefix that no key has fails', async (t) => {
  const [cluster, target] = [await OperatedCluster.start({ keys: 1 }), temporaryTarget(t)]
  await create(cluster, { target })
  const job = cluster.node('n1').backup.jobs.restore({ target, prefix: 'misspelt' })
  assert.match((await finish(cluster, job)).reason ?? '', /no key .* has that prefix/)
})
