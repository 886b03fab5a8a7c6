import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ended } from '../../../repair/tombstones/watermark-vector.ts'
import { metadataKey } from '../../../server/cluster/cluster-rows.ts'
import { SimCluster } from '../../sim/world/sim-cluster.ts'

/** n1 writes a key, loses its cluster metadata, and restarts while it cannot reach its peers. */
async function restartAlone() {
  const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8 })
  assert.equal(await cluster.start(), true)
  const victim = cluster.nodes[0] ?? assert.fail()
  const { data, store } = cluster.nodeAt(0)
  const { incarnation } = store.dotGenerator
  const value = Buffer.from('x')
  await cluster.settle(data.put('b', 'k', { contentType: 'text/plain', meta: [], value }))
  await cluster.settle(victim.stop())
  const image = new Map(victim.disk.copy())
  assert.ok(image.delete(metadataKey.toString('latin1')))
  victim.disk.replace(image)
  for (const peer of ['n2', 'n3']) cluster.network.cut('n1', peer)
  void victim.start()
  await cluster.time.advance(3000)
  assert.deepEqual(cluster.nodeAt(0).cluster.ring.memberIds, ['n1'])
  return { cluster, incarnation, watermarks: cluster.nodeAt(0).replica.watermarks }
}

describe('a node that has lost its cluster metadata', () => {
  it('does not make its healthy peers refuse reads', async () => {
    const { cluster } = await restartAlone()
    cluster.network.healAll()
    assert.equal(await cluster.untilReady(60_000), true)
    for (let i = 0; i < 20; i++) {
      const read = await cluster.settle(cluster.nodeAt(0).data.get('b', 'k', { r: 2 }))
      assert.equal(read.state, 'found')
      await cluster.time.advance(10)
    }
  })

  it('settles its writes only after it has asked the other members for hints', async () => {
    const { cluster, incarnation, watermarks } = await restartAlone()
    assert.notEqual(watermarks.reports.upTo(incarnation), ended)
    cluster.network.healAll()
    const isSettled = () => watermarks.reports.upTo(incarnation) === ended
    assert.equal(await cluster.time.runUntil(isSettled, 60_000), true)
  })

  it('voids the proofs of a damaged partition once it knows the other replicas', async () => {
    const { cluster, watermarks } = await restartAlone()
    watermarks.markDamaged(0)
    cluster.network.healAll()
    assert.equal(await cluster.time.runUntil(() => watermarks.doubt(0) !== null, 10_000), true)
  })
})
