import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { backupId } from '../../../backup/format/manifest.ts'
import { commandPorts } from '../../../backup/ports.ts'
import { DirectoryTarget } from '../../../backup/target/directory-target.ts'
import type { FilePath } from '../../../backup/target/target.ts'
import { TargetLock } from '../../../backup/target/target-lock.ts'
import { OperatedCluster } from '../../server/membership/operated-cluster.ts'
import {
  create,
  filesIn,
  finish,
  runUntil,
  succeed,
  temporaryTarget
} from '../backed-up-cluster.ts'

test('a damaged backup does not take the place of an intact one', async (t) => {
  const [cluster, target] = [await OperatedCluster.start({ keys: 5 }), temporaryTarget(t)]
  const { backup: intact } = await create(cluster, { target })
  await create(cluster, { target, full: true })
  await rm(join(target, 'packs', (await filesIn(target, 'packs')).at(-1) ?? ''))
  await cluster.kill('n2', 'n3')
  const job = cluster.node('n1').backup.jobs.create({ target, keep: '1' })
  await runUntil(cluster, () => job.status().phase === 'copying')
  job.cancel('enough')
  assert.deepEqual((await finish(cluster, job)).removed, [])
  await cluster.startNodes('n2', 'n3')
  assert.ok((await create(cluster, { target, keep: '2' })).removed.every((id) => id !== intact))
  assert.equal((await create(cluster, { target, keep: '1' })).removed.length, 3)
})

test('a backup that is read back damaged does not count, and deletes no older one', async (t) => {
  const [cluster, target] = [await OperatedCluster.start({ keys: 5 }), temporaryTarget(t)]
  const { jobs, schedule } = cluster.node('n1').backup
  await create(cluster, { target })
  await cluster.sim.time.advance(60_000)
  const { write } = DirectoryTarget.prototype
  const flipping = t.mock.method(
    DirectoryTarget.prototype,
    'write',
    function (this: DirectoryTarget, path: FilePath, content?: Uint8Array) {
      const flipped = content?.map((byte, at) => (at === 20 ? byte ^ 1 : byte))
      return write.call(this, path, path.startsWith('packs/') ? flipped : content)
    }
  )
  const request = { target, keep: '1', verify: true }
  const { state, problems, removed } = await finish(
    cluster,
    jobs.create({ ...request, full: true })
  )
  flipping.mock.restore()
  assert.deepEqual([state, removed], ['failed', []])
  assert.match(problems.join(), /^packs\/000002-\w+ cannot be read/)
  assert.ok((schedule.ageMs ?? 0) >= 60_000)
  assert.equal((await create(cluster, request)).rowsSent, 5)
})

test('retention keeps a backup until its restore is complete', async (t) => {
  const [cluster, target] = [await OperatedCluster.start({ keys: 60 }), temporaryTarget(t)]
  const { jobs } = cluster.node('n1').backup
  const backup = (await create(cluster, { target })).backup ?? ''
  const interrupted = jobs.restore({ target, maxBytesPerSecond: 1024 })
  await runUntil(cluster, () => interrupted.counts.restored > 0)
  interrupted.interrupt()
  const { reason } = await finish(cluster, interrupted)
  const { removed, notes } = await create(cluster, { target, keep: '1', full: true })
  assert.deepEqual(removed, [])
  assert.match(notes.join(), new RegExp(`backup ${backup} is kept`))
  // The newest backup is now one of a half-restored cluster.
  assert.match(reason ?? '', new RegExp(`run again with --backup ${backup}`))
  assert.match((await finish(cluster, jobs.restore({ target }))).reason ?? '', /choose with/)
  assert.equal((await succeed(cluster, jobs.restore({ target, backup }))).restored, 60)
  assert.ok((await create(cluster, { target, keep: '1' })).removed.includes(backup))
  assert.deepEqual(await filesIn(target, 'locks'), [])
})

test('the many small packs of a slow backup are used again', async (t) => {
  const cluster = await OperatedCluster.start({ keys: 150, partitions: 64 })
  const target = temporaryTarget(t)
  const { jobs } = cluster.node('n1').backup
  // Each pack is due as soon as it has a block.
  const job = jobs.create({ target })
  let calls = 0
  const clock = { now: () => job.startedMs, monotonic: () => 11_000 * calls++ }
  t.mock.property(job, 'ports', { ...job.ports, clock })
  await succeed(cluster, job)
  assert.ok((await filesIn(target, 'packs')).length > 32)
  assert.equal((await create(cluster, { target })).rowsSent, 0)
})

test('a run that has waited for the lock does not get the id of the holder', async (t) => {
  const [cluster, target] = [await OperatedCluster.start({ keys: 1 }), temporaryTarget(t)]
  const holder = {
    clusterId: '',
    nodeId: 'other',
    job: { ports: commandPorts, sleep },
    onWait: () => {}
  }
  const job = await TargetLock.hold(new DirectoryTarget(target), holder, async () => {
    const waiting = cluster.node('n1').backup.jobs.create({ target })
    await runUntil(cluster, () => waiting.nowMs() > waiting.startedMs + 1000)
    return waiting
  })
  assert.notEqual((await succeed(cluster, job)).backup, backupId(1, job.startedMs))
})
