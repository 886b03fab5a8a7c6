import assert from 'node:assert/strict'
import { test } from 'node:test'
import { assertLaw, CountedCluster, onThinAndFullLeaves, usedLeaves } from './leaves.ts'

const settings = ['hints.enabled=false', 'repair.intervalMs=5000']

test('repair costs what a replica has missed', async (t) => {
  const costs = await onThinAndFullLeaves(t, async (count) => {
    const cluster = new CountedCluster({ settings })
    assert.ok(await cluster.start())
    const keys = await cluster.load('b', 'lww', count)
    await cluster.time.advance(30_000)
    await cluster.settle(cluster.hostAt(2).stop())
    await cluster.put('b', keys.slice(0, usedLeaves))
    return cluster.costOf(async () => {
      assert.ok(await cluster.start())
      await cluster.time.advance(30_000)
      assert.ok(cluster.areEqual)
    })
  })
  assertLaw(costs)
})
