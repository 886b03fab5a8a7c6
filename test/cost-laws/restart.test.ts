import assert from 'node:assert/strict'
import { test } from 'node:test'
import { assertLaw, CountedCluster, onThinAndFullLeaves, usedLeaves } from './leaves.ts'

test('a restart costs the latest writes, after a stop and after a crash', async (t) => {
  const costs = await onThinAndFullLeaves(t, async (count) => {
    const cluster = new CountedCluster({ settings: ['repair.intervalMs=5000'] })
    assert.ok(await cluster.start())
    const keys = await cluster.load('b', 'lww', count)
    await cluster.time.advance(40_000)
    const host = cluster.hostAt(2)
    return cluster.costOf(async () => {
      for (const end of [() => cluster.settle(host.stop()), () => host.crash()]) {
        await cluster.put('b', keys.slice(0, usedLeaves))
        await cluster.time.advance(1000)
        await end()
        assert.ok(await cluster.start())
        await cluster.time.advance(30_000)
        assert.ok(cluster.areEqual)
      }
    })
  })
  assertLaw(costs)
})
