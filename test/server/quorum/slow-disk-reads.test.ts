import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { batchBytesMax } from '../../../core/limits.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { incarnationOf } from '../../../storage/versions/version-vector.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import { storedRow } from '../../simulator/world/stored-row.ts'

const body = { value: Buffer.from('x'), contentType: 'text/plain', meta: [], w: 'all' } as const
const key = keyOf(Buffer.from('b'), Buffer.from('cached'))
const stallMs = 20_000

/** Starts nodes that all have the key `cached` in their row cache, and the key `cold` only on their disk. */
async function started(nodes: number): Promise<SimCluster> {
  const settings = [`replication.n=${nodes}`, 'repair.enabled=false']
  const cluster = new SimCluster({ seed: 1, nodes, settings })
  assert.ok(await cluster.start())
  const { data } = cluster.nodeAt(0)
  await cluster.settle(data.put('b', 'cold', { ...body, value: Buffer.from('old') }))
  for (const { node } of cluster.nodes) node?.store.renewIncarnation('clears the row cache')
  await cluster.settle(data.put('b', 'cached', body))
  return cluster
}

function stallReads(cluster: SimCluster, count = cluster.nodes.length): void {
  for (const { disk } of cluster.nodes.slice(0, count)) disk.readStallMs = stallMs
}

describe('while the disk answers reads slowly', () => {
  test('a cached key is read and written on all replicas, and a cold one times out', async () => {
    const cluster = await started(3)
    const { data } = cluster.nodeAt(0)
    stallReads(cluster)
    const cold = assert.rejects(data.get('b', 'cold', { r: 'all' }), { code: 'timeout' })
    await cluster.time.advance(100)
    await cluster.settle(data.put('b', 'cached', { ...body, timeoutMs: 100 }))
    const read = await cluster.settle(data.get('b', 'cached', { r: 'all', timeoutMs: 100 }))
    assert.equal(read.siblings.length, 2)
    await cluster.settle(cold)
  })

  for (const [where, coordinator, stalled] of [
    ['its coordinator', 0, 1],
    ['the other replicas', 2, 2]
  ] as const) {
    test(`a key that is cold on ${where} does not hold up the others of its tick`, async () => {
      const cluster = await started(3)
      const { data } = cluster.nodeAt(coordinator)
      stallReads(cluster, stalled)
      const cold = [data.put('b', 'cold', body), data.get('b', 'cold', { r: 'all' })]
      const timeouts = cold.map((request) => assert.rejects(request, { code: 'timeout' }))
      const writing = data.put('b', 'cached', { ...body, timeoutMs: 100 })
      const reading = data.get('b', 'cached', { r: 'all', timeoutMs: 100 })
      const [written, read] = await cluster.settle(Promise.all([writing, reading]))
      assert.deepEqual([written.answered, read.answered], [3, 3])
      await cluster.settle(Promise.all(timeouts))
    })
  }

  test('a read goes on without the row of its coordinator', async () => {
    const cluster = await started(3)
    const { data, store } = cluster.nodeAt(0)
    store.renewIncarnation('clears the row cache')
    stallReads(cluster, 1)
    const read = await cluster.settle(data.get('b', 'cached', { r: 'quorum', timeoutMs: 100 }))
    assert.equal(read.siblings.length, 1)
  })

  test('a read that finds the queue of the disk full is refused as overloaded', async () => {
    const cluster = await started(1)
    const { data, store } = cluster.nodeAt(0)
    stallReads(cluster)
    const needs = { row: true, heldBytes: batchBytesMax }
    const queued = Array.from({ length: 1000 }, () =>
      store.withRows(data.checkKey('b', 'cold'), needs, () => {})
    )
    void Promise.allSettled(queued)
    await cluster.settle(assert.rejects(data.get('b', 'cold', {}), { code: 'overloaded' }))
  })

  test('a write that times out before its row arrives is never stored', async () => {
    const cluster = await started(1)
    const { data, store } = cluster.nodeAt(0)
    stallReads(cluster)
    const writing = data.put('b', 'cold', { ...body, timeoutMs: 100 })
    await cluster.settle(assert.rejects(writing, { code: 'timeout', details: { stored: false } }))
    await cluster.time.advance(2 * stallMs)
    const row = storedRow(store, data.checkKey('b', 'cold'))
    assert.deepEqual(
      row?.versions.map(({ value }) => String(value)),
      ['old']
    )
  })

  test('a hint that waits to be stored already holds the watermark back', async () => {
    const cluster = await started(3)
    const { store, handoff } = cluster.nodeAt(0)
    const versions = storedRow(store, key)?.versions ?? assert.fail()
    const incarnations = new Set(versions.map(({ dot }) => incarnationOf(dot.actor)))
    stallReads(cluster)
    handoff.local?.keep('n2', key, versions)
    await cluster.time.advance(100)
    assert.equal(handoff.store.countFor('n2'), 0)
    assert.equal(handoff.store.ownDotsByPartition(incarnations)?.size, 1)
  })
})
