import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { AnnealError } from '../../../../core/errors.ts'
import { partitionOf } from '../../../../ring/ring-position.ts'
import { SimCluster } from '../../../simulator/world/sim-cluster.ts'
import { loaded } from '../../../storage/open-store.ts'

/** Starts a cluster in which the first replica of b/k has missed the put that the other two hold. */
async function withStaleReplica(nodes: number) {
  const cluster = new SimCluster({ seed: 1, nodes, settings: ['repair.enabled=false'] })
  assert.ok(await cluster.start())
  const { data, cluster: state } = cluster.nodeAt(0)
  const key = data.checkKey('b', 'k')
  const ids = state.ring.replicas(partitionOf(key.ringPosition, cluster.partitions))
  const [stale, ...holders] = ids.flatMap((id) => cluster.nodes.filter((node) => node.id === id))
  assert.ok(stale?.node)
  const put = { contentType: 'text/plain', meta: [], value: Buffer.from('x'), w: 'all' } as const
  await cluster.settle(data.put('b', 'k', put))
  await cluster.settle(data.get('b', 'k', { r: 'all' }))
  const remove = () => ({ next: { versions: [], localActor: null }, result: null })
  const { store } = stale.node
  await cluster.settle(loaded(store, key, () => store.mutate(key, remove).durable))
  return { cluster, stale: stale.node, holders }
}

const isNotStored = ({ details }: AnnealError) => details['stored'] === false

describe('a delete without a context, through a replica that lacks the value', () => {
  it('deletes the value if its read is slow', async () => {
    const { cluster, stale, holders } = await withStaleReplica(3)
    for (const holder of holders) holder.pause()
    const deleting = stale.data.delete('b', 'k', { timeoutMs: 3000 })
    await cluster.time.advance(1800)
    for (const holder of holders) holder.resume()
    await cluster.settle(deleting)
    assert.equal((await cluster.settle(stale.data.get('b', 'k', { r: 'all' }))).state, 'deleted')
  })

  it('deletes the value if reads need only one replica', async () => {
    const { cluster, stale } = await withStaleReplica(3)
    await cluster.settle(stale.data.delete('b', 'k', { r: 1 }))
    assert.equal((await cluster.settle(stale.data.get('b', 'k', { r: 'all' }))).state, 'deleted')
  })

  for (const nodes of [3, 5]) {
    it(`fails if the replicas with the value are down, among ${nodes} nodes`, async () => {
      const { cluster, stale, holders } = await withStaleReplica(nodes)
      for (const holder of holders) holder.crash()
      await cluster.time.advance(1000)
      await assert.rejects(cluster.settle(stale.data.delete('b', 'k', { w: 1 })), isNotStored)
    })
  }
})
