import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../simulator/world/sim-node.ts'
import { storedRow } from '../../simulator/world/stored-row.ts'

const objectKey = keyOf(Buffer.from('b'), Buffer.from('k'))
const put = { contentType: 'text/plain', meta: [], value: Buffer.from('x'), w: 1 }

function up({ node }: SimNode) {
  assert.ok(node)
  return node
}

describe('a hint from an old disk for a deleted version', () => {
  for (const n of [1, 2]) {
    it(`is quarantined if the key is on ${n} of 2 nodes`, async () => {
      const settings = [`replication.n=${n}`, 'repair.intervalMs=1000', 'tombstones.graceMs=0']
      const cluster = new SimCluster({ seed: 1, nodes: 2, partitions: 8, settings })
      assert.equal(await cluster.start(), true)
      const comesTrue = (holds: () => boolean) => cluster.time.runUntil(holds, 60_000)
      const [target] = cluster
        .nodeAt(0)
        .cluster.ring.replicas((objectKey.ringPosition[0] ?? 0) >> 5)
      const away = cluster.nodes.find(({ id }) => id === target)
      const holder = cluster.nodes.find(({ id }) => id !== target)
      assert.ok(away && holder)
      away.crash()
      assert.equal(await comesTrue(() => !up(holder).peers.isUp(away.id)), true)
      await cluster.settle(up(holder).data.put('b', 'k', put))
      await cluster.time.advance(100)
      const keepsNone = () => up(holder).handoff.store.backlog().length === 0
      assert.equal(keepsNone(), false, 'the copy of the disk has the hint')
      const old = holder.disk.copy()
      void away.start()
      assert.equal(await cluster.untilReady(60_000), true)
      assert.equal(await comesTrue(keepsNone), true)
      await cluster.settle(up(away).data.delete('b', 'k', {}))
      assert.equal(await comesTrue(() => storedRow(up(away).store, objectKey) === null), true)

      await cluster.settle(holder.stop())
      holder.replaceDisk(old)
      void holder.start()
      assert.equal(await cluster.untilReady(60_000), true)
      assert.equal(await comesTrue(keepsNone), true, 'it is not kept for ever')
      assert.equal(storedRow(up(away).store, objectKey), null)
      assert.equal(up(away).replica.quarantine.count, 1)
      for (const node of cluster.nodes) await cluster.settle(node.stop())
    })
  }
})
