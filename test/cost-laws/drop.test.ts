import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { sumOf } from '../../core/lists.ts'
import { dropBucket } from '../../server/data/change-bucket.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { key, partition, ScriptedCluster } from '../server/membership/scripted-cluster.ts'
import { storedRow } from '../simulator/world/stored-row.ts'
import { loaded } from '../storage/open-store.ts'

const intervalMs = 10_000
const droppedRowCount = 3000
const ids = ['n1', 'n2']

/** Returns keys that fall into every sixteenth leaf, which makes 384 leaves. */
function crowdedKeys(cluster: ScriptedCluster, bucket: string, count: number): ObjectKey[] {
  const { trees } = cluster.node('n1')
  const keys: ObjectKey[] = []
  for (let i = 0; keys.length < count; i++) {
    const one = keyOf(Buffer.from(bucket), Buffer.from(`${i}`))
    if (trees.leafOf(one).leaf % 16 === 0) keys.push(one)
  }
  return keys
}

/** Stores copies of the row of `key` on both nodes, which is much faster than requests are. */
async function copyRow(cluster: ScriptedCluster, bucket: string, count: number): Promise<void> {
  const keys = crowdedKeys(cluster, bucket, count)
  for (const id of ids) {
    const { store } = cluster.node(id)
    const next = { versions: storedRow(store, key)?.versions ?? assert.fail(), localActor: null }
    const copies = keys.map((copy) =>
      loaded(store, copy, () => store.mutate(copy, () => ({ next, result: null })).durable)
    )
    await cluster.sim.settle(Promise.all(copies))
  }
}

/** Drops a bucket beside `keptRows` other rows. n1 deletes all of it, and n2 lags behind until `finish` is called. */
async function dropping(t: TestContext, keptRows: number, further: readonly string[] = []) {
  const settings = ['replication.n=2', 'hints.enabled=false', 'readRepair.mode=off']
  const cluster = await ScriptedCluster.open(2, 0, [
    ...settings,
    'repair.scrubPeriodMs=0',
    ...further
  ])
  await cluster.write('n1', 'old', 'all')
  await copyRow(cluster, 'kept', keptRows)
  await copyRow(cluster, 'huge', droppedRowCount)
  await cluster.sim.time.advance(2 * intervalMs)
  const { droppedRows } = cluster.node('n2').repair
  const { time } = cluster.sim
  const startMs = time.nowMs
  const allowed = () => 1024 + (200 * (time.nowMs - startMs)) / intervalMs
  const held = t.mock.getter(droppedRows, 'isDue', () => droppedRows.deleted < allowed())
  await cluster.sim.settle(dropBucket(cluster.node('n1'), 'huge'))
  await cluster.until('n1 has deleted the bucket', () => cluster.rowsOn('n1') === keptRows + 1)
  await cluster.until('n2 lags behind', () => !droppedRows.isDue)
  return { cluster, finish: () => held.mock.restore() }
}

/** Counts the rows that both sides read in the rounds of the next three intervals. */
async function rowsReadByRounds(cluster: ScriptedCluster): Promise<number> {
  const totals = () => ids.flatMap((id) => [...cluster.node(id).repair.service.totals.byPeer])
  const read = () => sumOf(totals(), ([, { counters }]) => counters.rowsRead)
  const before = read()
  await cluster.sim.time.advance(3 * intervalMs)
  return read() - before
}

/** Writes `key` on n1 alone. */
async function missWrite(t: TestContext, cluster: ScriptedCluster): Promise<void> {
  const { peers } = cluster.node('n1')
  const request = peers.request.bind(peers)
  const loseWrites: typeof request = (to, channel, body, waitMs, done, options) => {
    if (body.kind === 'replicate') done({ kind: 'noResponse', reason: 'unreachable' })
    else request(to, channel, body, waitMs, done, options)
  }
  const lost = t.mock.method(peers, 'request', loseWrites)
  await cluster.write('n1', 'new', 1)
  await cluster.sim.time.advance(100)
  lost.mock.restore()
  assert.equal(versionsOn(cluster, 'n2'), 1)
}

function versionsOn(cluster: ScriptedCluster, id: string): number | undefined {
  return storedRow(cluster.node(id).store, key)?.versions.length
}

test('the rounds during a large drop read only the missed writes, on thin and on full leaves', async (t) => {
  const counts: number[] = []
  for (const keptRows of [300, 3000]) {
    const { cluster } = await dropping(t, keptRows)
    await missWrite(t, cluster)
    counts.push(await rowsReadByRounds(cluster))
    assert.equal(versionsOn(cluster, 'n2'), 2, 'the other bucket is repaired')
    counts.push(await rowsReadByRounds(cluster))
  }
  assert.ok(Math.max(...counts) <= 10, `the rounds have read ${counts} rows`)
  assert.deepEqual([counts[1], counts[3]], [0, 0], 'a repaired key is not looked up again')
})

test('a round that follows only the key logs proves nothing, and the end of the drop brings the rest', async (t) => {
  const { cluster, finish } = await dropping(t, 10)
  const n1 = cluster.node('n1')
  t.mock.method(n1.keyLog, 'noteRow', () => {})
  await missWrite(t, cluster)
  const equalMs = () => n1.repair.service.ledger.entry(partition, 'n2').lastEqualMs
  const facts = () => [
    equalMs(),
    ...ids.map((id) => [...cluster.node(id).replica.watermarks.vector(partition)])
  ]
  const before = facts()
  await cluster.sim.time.advance(5 * intervalMs)
  assert.equal(versionsOn(cluster, 'n2'), 1, 'no log names the key')
  assert.deepEqual(facts(), before)
  finish()
  await cluster.until('the two are equal', () => equalMs() !== before[0])
  assert.equal(versionsOn(cluster, 'n2'), 2)
})

test('during a large drop, a partition with priority and a peer that has reconnected are compared whole', async (t) => {
  const causes = [
    async (cluster: ScriptedCluster) =>
      cluster.node('n1').repair.service.ledger.mark(partition, ['n2'], 'hints were lost'),
    async (cluster: ScriptedCluster) => {
      await cluster.kill('n1')
      await cluster.restart('n1')
    }
  ]
  for (const cause of causes) {
    const { cluster } = await dropping(t, 10)
    t.mock.method(cluster.node('n1').keyLog, 'noteRow', () => {})
    await missWrite(t, cluster)
    await cause(cluster)
    await cluster.sim.time.advance(2 * intervalMs)
    assert.equal(versionsOn(cluster, 'n2'), 2)
  }
})

test('a large drop does not fill the key log', async (t) => {
  const { cluster } = await dropping(t, 10, ['repair.maxKeyLogBytes=65536'])
  const { bytes } = cluster.node('n1').keyLog
  assert.ok(bytes < 32_768, `the log has ${bytes} bytes`)
})
