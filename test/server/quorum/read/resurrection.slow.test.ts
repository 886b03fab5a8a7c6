import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Node } from '../../../../server/node/node.ts'
import { keyOf } from '../../../../storage/rows/object-key.ts'
import { merge } from '../../../../storage/versions/merge.ts'
import type { Versions } from '../../../../storage/versions/version.ts'
import { SimCluster } from '../../../simulator/world/sim-cluster.ts'
import { storedRow } from '../../../simulator/world/stored-row.ts'
import { loaded } from '../../../storage/open-store.ts'
import { expectMarks } from '../../../support/expect-marks.ts'

const key = keyOf(Buffer.from('b'), Buffer.from('k'))

/** Deletes a key with two siblings. Resolves with the siblings and the tombstone once all three replicas have collected it. */
async function collectedKey() {
  const settings = [
    'repair.intervalMs=2000',
    'tombstones.graceMs=1000',
    'readRepair.probability=1',
    'storage.rowCacheBytes=0'
  ]
  const cluster = new SimCluster({ seed: 1, nodes: 3, settings, latencyMs: { minMs: 1, maxMs: 1 } })
  assert.ok(await cluster.start())
  const { data, store } = cluster.nodeAt(0)
  for (const text of ['one', 'two']) {
    const put = { value: Buffer.from(text), contentType: 'text/plain', meta: [], w: 'all' } as const
    await cluster.settle(data.put('b', 'k', put))
  }
  const siblings = storedRow(store, key)?.versions ?? []
  assert.equal(siblings.length, 2)
  await cluster.settle(data.delete('b', 'k', { w: 'all' }))
  const tombstones = storedRow(store, key)?.versions ?? []
  assert.ok(await cluster.time.runUntil(() => holdersIn(cluster).length === 0, 120_000))
  return { cluster, siblings, tombstones }
}

function holdersIn({ nodes }: SimCluster): string[] {
  return nodes.filter(({ disk }) => disk.rowsOf('o').length > 0).map(({ id }) => id)
}

/** Gives a replica an earlier state of the row, as a faulty disk can. */
function rollBack({ store }: Node, versions: Versions): Promise<void> {
  return loaded(
    store,
    key,
    () => store.mutate(key, () => ({ next: { versions, localActor: null }, result: null })).durable
  )
}

/** Reads a deleted key after n2 and n3 have each resurrected a different sibling. */
async function readResurrected(r: number): Promise<string> {
  const { cluster, siblings } = await collectedKey()
  for (const [i, version] of siblings.entries()) void rollBack(cluster.nodeAt(i + 1), [version])
  const { state } = await cluster.settle(cluster.nodeAt(0).data.get('b', 'k', { r }))
  await cluster.time.advance(50)
  assert.ok(!holdersIn(cluster).includes('n1'))
  return state
}

test('a read hides different versions that two replicas have resurrected', async (t) => {
  expectMarks(t, 'a read checks whether a version was deleted')
  assert.equal(await readResurrected(3), 'none')
})

test('a resurrected version that arrives during the peer check of another is neither returned nor spread', async (t) => {
  expectMarks(
    t,
    'a read checks whether a version was deleted',
    'read repair holds back a version that may be deleted'
  )
  assert.equal(await readResurrected(2), 'none')
})

test('the read repair of a failed read does not spread a resurrected version', async (t) => {
  const { cluster, siblings } = await collectedKey()
  const { data } = cluster.nodeAt(0)
  await cluster.settle(rollBack(cluster.nodeAt(1), siblings))
  expectMarks(t, 'read repair holds back a version that may be deleted')
  cluster.nodes[2]?.crash()
  await assert.rejects(cluster.settle(data.get('b', 'k', { r: 'all', timeoutMs: 100 })))
  await cluster.time.advance(10_000)
  assert.deepEqual(holdersIn(cluster), ['n2'])
  void cluster.nodes[2]?.start()
  assert.ok(await cluster.untilReady(60_000))
  assert.equal((await cluster.settle(data.get('b', 'k', { r: 'all' }))).state, 'none')
})

test('a read repairs a damaged row with a tombstone that another replica has collected', async () => {
  const { cluster, tombstones } = await collectedKey()
  const { data } = cluster.nodeAt(0)
  for (const i of [0, 1, 2]) await cluster.settle(cluster.nodeAt(i).repair.service.pause())
  await cluster.settle(Promise.all([0, 1].map((i) => rollBack(cluster.nodeAt(i), tombstones))))
  await cluster.time.advance(5)
  assert.deepEqual(holdersIn(cluster), ['n1', 'n2'])
  const { disk } = cluster.nodes[1] ?? assert.fail()
  disk.peek(disk.rowsOf('o')[0] ?? '')?.fill(0xff)
  await assert.rejects(cluster.settle(data.get('b', 'k', { r: 'all' })))
  await cluster.time.advance(50)
  assert.equal((await cluster.settle(data.get('b', 'k', { r: 'all' }))).answered, 3)
})

test('a stable read spreads a new version that lies beside a resurrected one', async () => {
  const { cluster, siblings } = await collectedKey()
  const { data } = cluster.nodeAt(0)
  const held = (i: number) => storedRow(cluster.nodeAt(i).store, key)?.versions ?? []
  for (const i of [0, 1, 2]) await cluster.settle(cluster.nodeAt(i).repair.service.pause())
  const put = { value: Buffer.from('new'), contentType: 'text/plain', meta: [], w: 'all' } as const
  await cluster.settle(data.put('b', 'k', put))
  const fresh = held(0)
  const rows = [merge(fresh, siblings, 'siblings'), [], []]
  assert.equal(rows[0]?.length, 3)
  await cluster.settle(Promise.all(rows.map((row, i) => rollBack(cluster.nodeAt(i), row))))
  const dotsOf = (versions: Versions) => versions.map(({ dot }) => dot)
  const { versions } = await cluster.settle(data.getStable(key, { r: 2, sloppy: false }))
  assert.deepEqual(dotsOf(versions), dotsOf(fresh))
  assert.deepEqual(dotsOf([...held(1), ...held(2)]), dotsOf(fresh))
})
