import assert from 'node:assert/strict'
import { test } from 'node:test'
import { assertLaw, CountedCluster, onThinAndFullLeaves } from './leaves.ts'

test('a fill sends each row once, although two replicas have it', async (t) => {
  const costs = await onThinAndFullLeaves(t, async (count) => {
    const cluster = new CountedCluster({ settings: ['repair.intervalMs=5000'] })
    assert.ok(await cluster.start())
    // In its first milliseconds, an emptied node refuses the rows of any other type, because it has yet to learn of the bucket.
    await cluster.load('b', 'siblings', count)
    await cluster.time.advance(30_000)
    cluster.hostAt(2).crash()
    cluster.hostAt(2).replaceDisk(new Map())
    return cluster.costOf(async () => {
      assert.ok(await cluster.start())
      await cluster.time.advance(30_000)
      assert.ok(cluster.areEqual)
    })
  })
  // The receiver writes the row and its entry in the key index.
  assertLaw(costs, { rowsRead: 1, bytesRead: 200, rowsWritten: 2, bytesSent: 200 })
})
