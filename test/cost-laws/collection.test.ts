import assert from 'node:assert/strict'
import { test } from 'node:test'
import { assertLaw, CountedCluster, onThinAndFullLeaves, usedLeaves } from './leaves.ts'

const settings = ['repair.intervalMs=5000', 'tombstones.graceMs=1000']

test('collection costs the tombstones that it removes', async (t) => {
  const costs = await onThinAndFullLeaves(t, async (count) => {
    const cluster = new CountedCluster({ settings })
    assert.ok(await cluster.start())
    const keys = await cluster.load('b', 'lww', count)
    await cluster.time.advance(30_000)
    const { data } = cluster.nodeAt(0)
    const deleted = keys.slice(0, usedLeaves)
    await cluster.settle(Promise.all(deleted.map((key) => data.delete('b', key, {}))))
    return cluster.costOf(async () => {
      await cluster.time.advance(60_000)
      for (const { disk } of cluster.nodes)
        assert.equal(disk.rowsOf('o').length, keys.length - deleted.length)
    })
  })
  assertLaw(costs)
})
