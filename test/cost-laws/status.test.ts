import assert from 'node:assert/strict'
import { test } from 'node:test'
import { assertLaw, CountedCluster, onThinAndFullLeaves } from './leaves.ts'

test('the status and the metrics cost nothing for a stored row', async (t) => {
  const costs = await onThinAndFullLeaves(t, async (count) => {
    const cluster = new CountedCluster()
    assert.ok(await cluster.start())
    const keys = await cluster.load('b', 'lww', count)
    await cluster.time.advance(30_000)
    const node = cluster.nodeAt(0)
    return cluster.costOf(async () => {
      const { overview } = await cluster.settle(node.overview.collect())
      for (const member of overview.nodes) assert.equal(member.keys, keys.length)
      await cluster.settle(node.metrics.scrape().metrics())
    })
  })
  assertLaw(costs)
})
