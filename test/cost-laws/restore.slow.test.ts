import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, type TestContext, test } from 'node:test'
import type { Job } from '../../backup/job.ts'
import type { RestoreBackupRequest } from '../../backup/jobs.ts'
import { batches, consecutive, sum } from '../../core/lists.ts'
import { create, finish, runUntil, succeed } from '../backup/backed-up-cluster.ts'
import { OperatedCluster } from '../server/membership/operated-cluster.ts'

const folder = mkdtempSync(join(tmpdir(), 'anneal-backup-'))
const [thin, full] = [join(folder, 'thin'), join(folder, 'full')]
const secret = 's'.repeat(32)
const keys = Array.from(consecutive(0, 1200), (i) => `key-${i}`)
const settings = ['repair.enabled=false', 'readRepair.mode=off']

before(async () => {
  const source = await OperatedCluster.start({ keys: 0, partitions: 32, settings })
  const put = (bucket: string, key: string) =>
    source
      .node('n1')
      .data.put(bucket, key, { value: Buffer.from(key), contentType: 'text/plain', meta: [] })
  await source.sim.settle(put('rare', 'key'))
  for (const [i, some] of [...batches(keys, 100)].entries()) {
    await source.sim.settle(Promise.all(some.map((key) => put('b', key))))
    if (i === 0) await create(source, { target: thin, key: secret })
  }
  await create(source, { target: full, key: secret })
})

after(() => rmSync(folder, { recursive: true, force: true }))

function empty(members: number, more: readonly string[] = []): Promise<OperatedCluster> {
  const shape = { nodes: members, initialMembers: members, partitions: 32 }
  return OperatedCluster.start({ ...shape, seed: 2, keys: 0, settings: [...settings, ...more] })
}

function restore(cluster: OperatedCluster, request: RestoreBackupRequest = {}, node = 'n1'): Job {
  return cluster.node(node).backup.jobs.restore({ target: full, encryptionKey: secret, ...request })
}

/** Returns a function that tells how many keys each node has written since. */
function countWrites(t: TestContext, cluster: OperatedCluster): () => number[] {
  const mocks = cluster.running.map(({ data }) => t.mock.method(data, 'set').mock)
  return () => mocks.map((mock) => mock.callCount())
}

/** Checks that each key has its value, and no sibling. */
async function assertRestored(cluster: OperatedCluster): Promise<void> {
  for (const some of batches(keys, 200)) {
    const reads = some.map((key) => cluster.node('n2').data.get('b', key, { r: 'all' }))
    const views = await cluster.sim.settle(Promise.all(reads))
    const texts = views.map(({ siblings }) =>
      siblings.map(({ value }) => `${Buffer.from(value ?? [])}`)
    )
    assert.deepEqual(
      texts,
      some.map((key) => [key])
    )
  }
}

test('one key costs one block, and a small bucket one reading of the backup', async () => {
  const cluster = await empty(3)
  const bytesOf = async (request: RestoreBackupRequest) =>
    (await succeed(cluster, restore(cluster, request))).bytes
  const verify = cluster.node('n1').backup.jobs.verify({ target: full, key: secret })
  const whole = (await succeed(cluster, verify)).bytes
  // A block has the rows of one partition, up to a limit that this test does not reach.
  assert.ok((await bytesOf({ bucket: 'b', key: 'key-7' })) < whole / 16)
  assert.ok((await bytesOf({ bucket: 'b', key: 'key-7', target: thin })) < whole / 16)
  assert.ok((await bytesOf({ bucket: 'rare' })) < 1.1 * whole)
})

test('six members share a restore', async (t) => {
  const cluster = await empty(6)
  const writes = countWrites(t, cluster)
  assert.equal((await succeed(cluster, restore(cluster))).restored, keys.length + 1)
  assert.equal(sum(writes()), keys.length + 1)
  assert.ok(Math.max(...writes()) < keys.length / 3, writes().join())
  await assertRestored(cluster)
})

test('a restore whose node is killed halfway does little more than the rest through another node', async (t) => {
  const cluster = await empty(3)
  // A slice then takes longer than the time between two records of the progress, as it does in a restore of many keys.
  for (const { id } of cluster.running) cluster.host(id).disk.stallMs = 200
  const first = restore(cluster)
  await runUntil(cluster, () => first.counts.restored > keys.length / 2)
  await cluster.kill('n1')
  await cluster.startNodes('n1')
  const writes = countWrites(t, cluster)
  const { notes } = await succeed(cluster, restore(cluster, {}, 'n3'))
  assert.match(notes.join(), /continues an interrupted restore/)
  assert.ok(sum(writes()) < 0.7 * keys.length, writes().join())
  await assertRestored(cluster)
  assert.equal((await succeed(cluster, restore(cluster))).restored, keys.length + 1)
})

for (const fault of ['killed', 'frozen'] as const) {
  test(`the others take over from a member that is ${fault}`, async (t) => {
    const cluster = await empty(3)
    const writes = countWrites(t, cluster)
    const job = restore(cluster)
    await runUntil(cluster, () => (writes()[2] ?? 0) > 100)
    if (fault === 'killed') await cluster.kill('n3')
    else cluster.host('n3').pause()
    assert.equal((await succeed(cluster, job)).restored, keys.length + 1)
    assert.ok(sum(writes()) < 1.2 * keys.length, writes().join())
    if (fault === 'killed') await cluster.startNodes('n3')
    else cluster.host('n3').resume()
    await cluster.sim.time.advance(10_000)
    // A version that only the lost node has stored may return beside the same value from the next attempt.
    const reads = keys.map((key) => cluster.node('n2').data.get('b', key, {}))
    const views = await cluster.sim.settle(Promise.all(reads))
    const values = views.map(
      ({ siblings }) => new Set(siblings.map(({ value }) => `${Buffer.from(value ?? [])}`))
    )
    assert.deepEqual(
      values,
      keys.map((key) => new Set([key]))
    )
  })
}

test('a member starts no write after its deadline, even if its timers have yet to fire', async (t) => {
  const cluster = await empty(3)
  const { data, backup } = cluster.node('n3')
  const writes = t.mock.method(data, 'set').mock
  const answer = backup.slices.answer.bind(backup.slices)
  // The deadline passes in the middle of a tick, right after the first write, as it does for a process that is frozen.
  backup.slices.answer = (request) =>
    answer({
      ...request,
      get untilMs() {
        return writes.callCount() === 0 ? request.untilMs : 0
      }
    })
  assert.equal((await succeed(cluster, restore(cluster))).restored, keys.length + 1)
  assert.equal(writes.callCount(), 1)
})

test('an interrupted restore begins anew on request', async () => {
  const cluster = await empty(3)
  const first = restore(cluster)
  await runUntil(cluster, () => first.counts.restored > 600)
  first.interrupt()
  await finish(cluster, first)
  const again = restore(cluster, { startAfresh: true })
  assert.equal((await succeed(cluster, again)).restored, keys.length + 1)
})
