import assert from 'node:assert/strict'
import { test } from 'node:test'
import { assertLaw, CountedCluster, onThinAndFullLeaves, usedLeaves } from './leaves.ts'

test('the catch-up for votes costs the writes that a replica has missed', async (t) => {
  const costs = await onThinAndFullLeaves(t, async (count) => {
    const cluster = new CountedCluster({ settings: ['repair.intervalMs=5000'] })
    assert.ok(await cluster.start())
    const keys = await cluster.load('b', 'consistent', count)
    await cluster.time.advance(40_000)
    cluster.hostAt(2).crash()
    await cluster.time.advance(5000)
    await cluster.put('b', keys.slice(0, usedLeaves))
    return cluster.costOf(async () => {
      assert.ok(await cluster.start())
      await cluster.time.advance(30_000)
      assert.deepEqual(cluster.nodeAt(2).repair.ballots.catchUps.abstentions, [])
      assert.ok(cluster.areEqual)
    })
  })
  assertLaw(costs)
})
