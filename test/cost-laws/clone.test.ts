import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { BucketType } from '../../storage/rows/stored-bucket.ts'
import { clonedDisk } from '../simulator/faults/cloned-disk.ts'
import { assertLaw, CountedCluster, onThinAndFullLeaves, usedLeaves } from './leaves.ts'

/** The node with this index becomes a clone of n1, in the place of n3. It then misses one write in each leaf, without a hint. */
async function costOfClone(type: BucketType, index: number, count: number) {
  const settings = ['repair.intervalMs=5000', 'hints.enabled=false']
  const cluster = new CountedCluster({ settings, spares: index - 2 })
  assert.ok(await cluster.start())
  const keys = await cluster.load('b', type, count)
  const receiver = cluster.hostAt(index)
  receiver.isAbsent = false
  assert.ok(await cluster.start())
  await cluster.time.advance(70_000)
  receiver.crash()
  await cluster.time.advance(10_000)
  if (receiver.id !== 'n3') {
    const { membership } = cluster.nodeAt(0)
    await cluster.settle(membership.stage({ replace: { n3: receiver.id } }))
    const { digest } = await cluster.settle(membership.plan())
    await cluster.settle(membership.commit({ digest, force: true }))
  }
  const disk = await clonedDisk(cluster.hostAt(0), receiver.id)
  assert.ok(typeof disk !== 'string', `${disk}`)
  receiver.replaceDisk(disk)
  await cluster.put('b', keys.slice(0, usedLeaves))
  await cluster.time.advance(30_000)
  // The handover of a replaced node has a law of its own.
  cluster.hostAt(2).crash()
  cluster.hostAt(2).isAbsent = receiver.id !== 'n3'
  return cluster.costOf(async () => {
    assert.ok(await cluster.start())
    await cluster.time.advance(60_000)
    const { repair, replica, cluster: state } = cluster.nodeAt(index)
    assert.ok(state.ring.replicas(0).includes(receiver.id))
    assert.deepEqual(repair.ballots.catchUps.abstentions, [])
    assert.equal(replica.standings.standingOf(0), 'trusted')
    assert.ok(cluster.areEqual)
  })
}

test('the start of a clone costs the writes since the copy, also for its votes', async (t) => {
  assertLaw(await onThinAndFullLeaves(t, (count) => costOfClone('consistent', 2, count)))
})

test('a cloned replacement costs no more, although the old replicas have proven those writes', async (t) => {
  assertLaw(await onThinAndFullLeaves(t, (count) => costOfClone('siblings', 3, count)))
})
