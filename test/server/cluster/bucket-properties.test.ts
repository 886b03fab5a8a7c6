import assert from 'node:assert/strict'
import { test } from 'node:test'
import { changeBucket, flushBuckets } from '../../../server/data/change-bucket.ts'
import { nodeApiOf } from '../../../server/node/node-api.ts'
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
  // A PUT also resets the properties that it omits, unless they have their defaults already.
  const operator = { name: null, role: 'admin', buckets: ['*'], expiresAtMs: 0 } as const
  const { buckets } = nodeApiOf(cluster.node('n1'))
  assert.equal(
    (await cluster.sim.settle(buckets.replace(operator, 'carts', { type: 'lww' }))).type,
    'lww'
  )
  for (const other of [{ type: 'crdt' }, { type: 'lww', maxKeys: 6 }] as const)
    await assert.rejects(change(other), { code: 'quorum_unavailable' })
})
