import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { describeTorn } from '../../../backup/format/catalog.ts'
import type { RestoreBackupRequest } from '../../../backup/jobs.ts'
import { openArchive } from '../../../backup/open-archive.ts'
import { findBackups, openBackup } from '../../../backup/read/backup-reader.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import { OperatedCluster } from '../../server/membership/operated-cluster.ts'
import { finish, runUntil, succeed, temporaryTarget } from '../backed-up-cluster.ts'

const payload = { value: Buffer.from('v'), contentType: 'text/plain' }

async function start(t: TestContext) {
  const cluster = await OperatedCluster.start({ keys: 3, partitions: 16 })
  const { sim } = cluster
  const target = temporaryTarget(t)
  for (const bucket of ['bank', 'locks'])
    await sim.settle(changeBucket(cluster.node('n1'), bucket, { type: 'consistent' }))
  const transfer = async () => {
    const parts = new Map(['a', 'b'].map((key) => [key, { write: payload }]))
    await sim.settle(cluster.node('n2').atomic.write('bank', parts, {}))
    await sim.time.advance(500)
  }
  const lock = () => sim.settle(cluster.node('n2').data.put('locks', 'l', { ...payload, meta: [] }))
  await transfer()

  /** Runs `meanwhile` before n1 reads the last partition. Returns the buckets that the backup warns of. */
  async function warnedOf(meanwhile: () => Promise<unknown>): Promise<string[]> {
    const { leaves, jobs } = cluster.node('n1').backup
    const answer = leaves.answer.bind(leaves)
    const gate = Promise.withResolvers<void>()
    let isHeld = false
    leaves.answer = async (request) => {
      if (request.partition === 15) {
        isHeld = true
        await gate.promise
      }
      return answer(request)
    }
    const job = jobs.create({ target })
    await runUntil(cluster, () => isHeld && job.status().progress > 0.93)
    await meanwhile()
    gate.resolve()
    const { notes } = await succeed(cluster, job)
    leaves.answer = answer
    const note = notes.find((one) => one.includes('atomic')) ?? ''
    return ['bank', 'locks'].filter((bucket) => note.includes(`"${bucket}"`))
  }
  return { cluster, target, transfer, lock, warnedOf }
}

test('a backup names the buckets that had atomic writes meanwhile, and no others', async (t) => {
  const { cluster, target, transfer, lock, warnedOf } = await start(t)
  assert.deepEqual(await warnedOf(lock), [])
  assert.deepEqual(await warnedOf(transfer), ['bank'])
  await cluster.kill('n3')
  assert.deepEqual(await warnedOf(lock), [])
  assert.deepEqual(await warnedOf(transfer), ['bank'])
  const archive = openArchive({ target }, t.signal)
  const manifest = await openBackup(archive, (await findBackups(archive)).at(-1) ?? '')
  assert.match(describeTorn(manifest, 'bank') ?? '', /"bank".*pause the writers/)
  assert.equal(describeTorn(manifest, 'locks'), null)
  const restore = (request: RestoreBackupRequest) =>
    finish(cluster, cluster.node('n1').backup.jobs.restore({ target, ...request }))
  for (const request of [{}, { bucket: 'bank' }, { bucket: 'bank', dryRun: true }]) {
    const { state, restored, reason } = await restore(request)
    assert.deepEqual([state, restored], ['failed', 0])
    assert.match(reason ?? '', /nothing was restored.* "bank".* --allow-torn/)
  }
  for (const request of [{ bucket: 'locks' }, { bucket: 'bank', key: 'a' }])
    assert.equal((await restore(request)).state, 'done')
  const accepted = await restore({ bucket: 'bank', allowTorn: true })
  assert.deepEqual([accepted.state, accepted.restored], ['done', 2])
  assert.match(accepted.notes.join(), /atomic write .* "bank"/)
  const { tornBuckets: _, ...ofLastRelease } = manifest
  assert.match(describeTorn(ofLastRelease, 'locks') ?? '', /did not record/)
})

test('replicas that have restarted do not hide an atomic write', async (t) => {
  const { cluster, transfer, warnedOf } = await start(t)
  const warned = await warnedOf(async () => {
    await transfer()
    await cluster.kill('n2', 'n3')
    await cluster.startNodes('n2', 'n3')
    await cluster.sim.time.advance(5000)
  })
  assert.ok(warned.includes('bank'))
})

test('replicas that cannot name their locks do not hide an atomic write, and cause no warning without writes', async (t) => {
  const { cluster, transfer, warnedOf } = await start(t)
  for (const id of ['n2', 'n3']) {
    const { leaves } = cluster.node(id).backup
    const answer = leaves.sumLeaves.bind(leaves)
    leaves.sumLeaves = async (request, asking) => {
      const response = await answer(request, asking)
      return { ...response, lockMark: '', knowsLocks: false, lockedBuckets: [] }
    }
  }
  assert.deepEqual(await warnedOf(() => cluster.put('n1', 'all')), [])
  assert.ok((await warnedOf(transfer)).includes('bank'))
})
