import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimCluster } from '../../../simulator/world/sim-cluster.ts'

test('a read that searches the replicas for its context stops at its timeout', async () => {
  const settings = ['replication.n=7', 'repair.enabled=false', 'readRepair.mode=off']
  const latencyMs = { minMs: 45, maxMs: 45 }
  const cluster = new SimCluster({ seed: 1, nodes: 7, settings, latencyMs })
  assert.ok(await cluster.start())
  const [writer, ...others] = cluster.nodes.toReversed()
  for (const node of others) node.crash()
  const put = { value: Buffer.from('x'), contentType: 'text/plain', meta: [], w: 1 }
  await cluster.time.advance(20_000)
  const { context } = await cluster.settle(cluster.nodeAt(6).data.put('b', 'k', put))
  writer?.crash()
  for (const node of others) void node.start()
  await cluster.time.advance(60_000)
  const { data } = cluster.nodeAt(0)
  // This read teaches the coordinator the round trip, so that it asks one replica after the other.
  await cluster.settle(data.get('b', 'k', { r: 4 }))

  const timeoutMs = 100
  const beganMs = cluster.time.nowMs
  const reading = data.get('b', 'k', { r: 1, context, timeoutMs })
  await cluster.settle(assert.rejects(reading, { code: 'timeout' }))
  // Links check the deadlines of their requests every 25 ms.
  assert.ok(cluster.time.nowMs - beganMs <= timeoutMs + 25, `${cluster.time.nowMs - beganMs} ms`)
})
