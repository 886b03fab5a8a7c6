import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ended } from '../../../repair/tombstones/watermark-vector.ts'
import { metadataId } from '../../../server/cluster/table/gossiped-table.ts'
import { tableRowKey } from '../../../storage/rows/keys.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

interface Circumstances {
  readonly replicas?: number
  readonly hasHint?: boolean
  readonly row?: 'intact' | 'lost' | 'damaged'
}

/** n1 writes a key, loses its cluster metadata, and restarts while it cannot reach its peers. */
async function restartAlone({ replicas = 3, hasHint = false, row = 'intact' }: Circumstances = {}) {
  const settings = [`replication.n=${replicas}`]
  const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8, settings })
  assert.equal(await cluster.start(), true)
  const victim = cluster.nodes[0] ?? assert.fail()
  const { data, store, handoff } = cluster.nodeAt(0)
  const { incarnation } = store.dotGenerator
  const value = Buffer.from('x')
  if (hasHint) cluster.network.cut('n1', 'n3')
  await cluster.settle(data.put('b', 'k', { contentType: 'text/plain', meta: [], value }))
  if (hasHint) {
    assert.ok(await cluster.time.runUntil(() => handoff.store.targets.includes('n3'), 60_000))
  }
  await cluster.settle(victim.stop())
  const image = new Map(victim.disk.copy())
  assert.ok(image.delete(tableRowKey(metadataId).toString('latin1')))
  const key = keyOf(Buffer.from('b'), Buffer.from('k'))
  if (row === 'lost') assert.ok(image.delete(key.id))
  if (row === 'damaged') image.set(key.id, Buffer.from('noise'))
  victim.disk.replace(image)
  for (const peer of ['n2', 'n3']) cluster.network.cut('n1', peer)
  void victim.start()
  await cluster.time.advance(3000)
  assert.deepEqual(cluster.nodeAt(0).cluster.ring.memberIds, [])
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

  it('keeps its hints until it knows their targets again', async () => {
    const { cluster } = await restartAlone({ hasHint: true })
    await cluster.time.advance(30_000)
    const { store: hints } = cluster.nodeAt(0).handoff
    assert.deepEqual(hints.targets, ['n3'])
    cluster.network.healAll()
    assert.equal(await cluster.time.runUntil(() => hints.targets.length === 0, 60_000), true)
  })

  for (const [cause, circumstances] of [
    ['a hint', { hasHint: true, row: 'lost' }],
    ['a damaged row', { replicas: 1, row: 'damaged' }]
  ] as const) {
    it(`does not found a cluster of its own because of ${cause}`, async () => {
      const { cluster } = await restartAlone(circumstances)
      await cluster.time.advance(30_000)
      cluster.network.healAll()
      assert.equal(await cluster.untilReady(60_000), true)
      const idsOf = (index: number) => cluster.nodeAt(index).cluster.id
      assert.deepEqual(idsOf(0), idsOf(1))
    })
  }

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
