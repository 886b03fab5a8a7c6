import assert from 'node:assert/strict'
import { test } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import {
  changedRecord,
  mergeBucketRecords,
  nextChange,
  recordOf
} from '../../../server/cluster/buckets/bucket-record.ts'
import { changeBucket, dropBucket, flushBuckets } from '../../../server/data/change-bucket.ts'
import type { Node } from '../../../server/node/node.ts'
import { firstGeneration } from '../../../storage/rows/stored-bucket.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import { OperatedCluster } from '../membership/operated-cluster.ts'

test('a quota that is set during a flush stays', async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8 })
  assert.equal(await cluster.start(), true)
  const [first, second] = [cluster.nodeAt(0), cluster.nodeAt(1)]
  await cluster.settle(changeBucket(first, 'b', { type: 'consistent' }))
  for (let delayMs = 0; delayMs < 60; delayMs++) {
    const maxKeys = 1000 + delayMs
    const later = new Promise<void>((resolve) => second.timers.set(resolve, delayMs / 2))
    const set = later.then(() => changeBucket(second, 'b', { maxKeys }))
    await cluster.settle(Promise.all([flushBuckets(first, ['b']), set]))
    const { properties } = await cluster.settle(changeBucket(first, 'b', {}))
    assert.equal(properties.maxKeys, maxKeys, `after ${delayMs / 2} ms`)
  }
})

type Change = Parameters<typeof changeBucket>[2]

/**
 * Starts a change through n1, and pauses the answers to n1 as soon as n2 shows it. Then it runs `later` through
 * n2, and checks that the end of the first call does not undo that.
 */
async function assertStaysUndone(
  change: Change,
  later: (node: Node) => Promise<unknown>
): Promise<void> {
  const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8 })
  assert.equal(await cluster.start(), true)
  const [first, second] = [cluster.nodeAt(0), cluster.nodeAt(1)]
  await cluster.settle(changeBucket(second, 'b', { type: 'consistent' }))
  const seeing = second.cluster
  const held: (() => void)[] = []
  let isHolding = true
  const isSeen = () =>
    isDeepStrictEqual(seeing.propertiesOf('b'), { ...seeing.propertiesOf('b'), ...change })
  const request = first.peers.request.bind(first.peers)
  first.peers.request = (to, channel, body, waitMs, done, options) => {
    const unlessHeld = (step: () => void) => (isHolding && isSeen() ? held.push(step) : step())
    unlessHeld(() =>
      request(to, channel, body, waitMs, (answer) => unlessHeld(() => done(answer)), options)
    )
  }
  const changing = changeBucket(first, 'b', change)
  assert.equal(await cluster.time.runUntil(isSeen, 5000), true)
  await cluster.settle(later(second))
  const wanted = second.cluster.propertiesOf('b')
  isHolding = false
  for (const step of held) step()
  await cluster.settle(changing)
  await cluster.time.advance(3000)
  for (const { node } of cluster.nodes) assert.deepEqual(node?.cluster.propertiesOf('b'), wanted)
}

test('a property that is set during a drop does not return', async () => {
  const changes: Change[] = [{ ttlSeconds: 2 }, { maxKeys: 5, w: 1 }, { type: 'lww', r: 1 }]
  for (const change of changes) await assertStaysUndone(change, (node) => dropBucket(node, 'b'))
})

test('a property that is set during a flush does not undo a later change', async () => {
  await assertStaysUndone({ maxBytes: 5 }, async (node) => {
    await flushBuckets(node, ['b'])
    await changeBucket(node, 'b', { maxBytes: 6 })
  })
})

test('a change that only its own node has stored does not undo a later change', () => {
  const known = recordOf(firstGeneration)
  const early = changedRecord(known, { ttlSeconds: 2 }, nextChange(known, 'n2', 1000))
  const late = changedRecord(known, { ttlSeconds: 3 }, nextChange(known, 'n1', 1001))
  assert.equal(mergeBucketRecords(early, late).properties.ttlSeconds, 3)
})

test('a type whose change another node has finished does not return after a drop', async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8 })
  assert.equal(await cluster.start(), true)
  const [first, second] = [cluster.nodeAt(0), cluster.nodeAt(1)]
  const resumed = Promise.withResolvers<void>()
  const request = first.peers.request.bind(first.peers)
  first.peers.request = (to, channel, body, waitMs, done, options) => {
    const hasProposed = first.cluster.bucketRecord('b').transition?.proposal !== undefined
    const later: typeof done = (answer) => void resumed.promise.then(() => done(answer))
    request(to, channel, body, waitMs, hasProposed ? later : done, options)
  }
  const changing = Promise.allSettled([changeBucket(first, 'b', { type: 'lww' })])
  const hasType = () => second.cluster.propertiesOf('b').type === 'lww'
  assert.equal(await cluster.time.runUntil(hasType, 14_000), true)
  await cluster.settle(dropBucket(second, 'b'))
  resumed.resolve()
  await cluster.settle(changing)
  await cluster.time.advance(3000)
  assert.equal(hasType(), false)
})

test('a region that is cut off confirms the type that a bucket has, and changes nothing', async () => {
  const cluster = await OperatedCluster.start({
    initialMembers: 2,
    keys: 0,
    settings: ['replication.regions=eu=1,us=1'],
    settingsOf: { n1: ['node.region=eu'], n2: ['node.region=us'] }
  })
  const change = (properties: Parameters<typeof changeBucket>[2]) =>
    cluster.sim.settle(changeBucket(cluster.node('n1'), 'carts', properties))
  await change({ type: 'lww', maxKeys: 5 })
  await cluster.kill('n2')
  assert.partialDeepStrictEqual((await change({ type: 'lww' })).properties, {
    type: 'lww',
    maxKeys: 5
  })
  for (const other of [{ type: 'crdt' }, { type: 'lww', maxKeys: 6 }] as const)
    await assert.rejects(change(other), { code: 'quorum_unavailable' })
})
