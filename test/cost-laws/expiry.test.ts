import assert from 'node:assert/strict'
import { test } from 'node:test'
import { assertLaw, CountedCluster, onThinAndFullLeaves, usedLeaves } from './leaves.ts'

test('expiry costs the values that expire, and not those that expire later', async (t) => {
  const costs = await onThinAndFullLeaves(t, async (count) => {
    const cluster = new CountedCluster({ settings: ['repair.intervalMs=5000'] })
    assert.ok(await cluster.start())
    const keys = await cluster.load('b', 'lww', count, 86_400)
    await cluster.put('b', keys.slice(0, usedLeaves), 40)
    await cluster.time.advance(35_000)
    return cluster.costOf(async () => {
      await cluster.time.advance(40_000)
      for (const { disk } of cluster.nodes)
        assert.equal(disk.rowsOf('x').length, keys.length - usedLeaves)
    })
  })
  assertLaw(costs)
})
