import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { AnnealError } from '../../../core/errors.ts'
import { sumOf } from '../../../core/lists.ts'
import { OperatedCluster } from '../../server/membership/operated-cluster.ts'
import { create, finish, succeed } from '../backed-up-cluster.ts'

const target = mkdtempSync(join(tmpdir(), 'anneal-backup-'))
const settings = ['repair.enabled=false', 'readRepair.mode=off', 'hints.enabled=false']
const other = { value: Buffer.from('other'), contentType: 'text/plain', meta: [] }
const members = ['n1', 'n2', 'n3']
let keys: readonly string[]

before(async () => {
  // These are enough keys for a restore to compare the trees.
  const source = await OperatedCluster.start({ keys: 260, partitions: 8 })
  await create(source, { target })
  keys = source.keys
})

after(() => rmSync(target, { recursive: true, force: true }))

const empty = () => OperatedCluster.start({ seed: 2, keys: 0, partitions: 8, settings })
const restore = (cluster: OperatedCluster) => cluster.node('n1').backup.jobs.restore({ target })

async function assertRestored(cluster: OperatedCluster): Promise<void> {
  const reads = keys.map((key) => cluster.node('n2').data.get('b', key, { r: 'all' }))
  const views = await cluster.sim.settle(Promise.all(reads))
  assert.deepEqual(
    views.map(({ siblings }) => siblings.map(({ value }) => String(Buffer.from(value ?? [])))),
    keys.map((key) => [key])
  )
}

test('a restore reads only keys that a replica may hold, and replaces what its coordinator has missed', async (t) => {
  const cluster = await empty()
  await cluster.kill('n1')
  await cluster.sim.settle(cluster.node('n2').data.put('b', 'key-7', other))
  await cluster.startNodes('n1')
  const reads = members.map((id) => t.mock.method(cluster.node(id).requests.reads, 'read'))
  await succeed(cluster, restore(cluster))
  assert.equal(
    sumOf(reads, ({ mock }) => mock.callCount()),
    1
  )
  await assertRestored(cluster)
})

test('a write that failed on its coordinator but reached other replicas leaves no sibling', async (t) => {
  const cluster = await empty()
  const { data } = cluster.node('n1')
  const lost: typeof data.set = async (...call) => {
    await cluster.node('n2').data.set(...call)
    throw new AnnealError('timeout', 'the write is not confirmed')
  }
  const set = t.mock.method(data, 'set')
  set.mock.mockImplementationOnce(lost)
  await succeed(cluster, restore(cluster))
  const attempts = set.mock.calls.filter(
    ({ arguments: [, key] }) => key === set.mock.calls[0]?.arguments[1]
  )
  assert.deepEqual(
    attempts.map(({ arguments: [, , request] }) => request.isKnownAbsent),
    [true, false]
  )
  await assertRestored(cluster)
})

for (const [code, state] of [
  ['overloaded', 'done'],
  ['quorum_unavailable', 'failed']
] as const) {
  test(`a restore whose write is refused as ${code} for minutes ends as ${state}`, async (t) => {
    const cluster = await empty()
    const untilMs = cluster.sim.time.nowMs + 180_000
    for (const { data } of members.map((id) => cluster.node(id))) {
      const set = data.set.bind(data)
      const refusing: typeof set = async (bucket, key, request) => {
        if (key !== 'key-7' || cluster.sim.time.nowMs > untilMs) return set(bucket, key, request)
        throw new AnnealError(code, 'the write is refused')
      }
      t.mock.method(data, 'set', refusing)
    }
    assert.equal((await finish(cluster, restore(cluster))).state, state)
    if (state === 'done') await assertRestored(cluster)
  })
}
