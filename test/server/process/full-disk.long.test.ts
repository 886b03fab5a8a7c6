import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../simulator/world/sim-node.ts'
import { storedRow } from '../../simulator/world/stored-row.ts'

const request = { contentType: 'text/plain', meta: [], value: Buffer.from('x') }
const settings = ['repair.intervalMs=2000', 'hints.enabled=false', 'readRepair.mode=off']

/** Three nodes. Another program fills the disk of the last one completely. */
class FilledCluster extends SimCluster {
  constructor() {
    super({ seed: 1, nodes: 3, settings })
  }

  async begin(): Promise<void> {
    assert.ok(await this.start())
    await this.settle(this.nodeAt(0).data.put('b', 'k', { ...request, w: 'all' }))
  }

  async fill(): Promise<void> {
    Object.defineProperty(this.full.disk, 'isFull', { value: true, configurable: true })
    await this.time.advance(3000)
    this.full.disk.setFull(true)
  }

  async empty(): Promise<void> {
    this.full.disk.heal()
    Object.defineProperty(this.full.disk, 'isFull', { value: false })
    await this.time.advance(10_000)
  }

  get full(): SimNode {
    return this.nodes[2] as SimNode
  }
}

describe('a disk that another program has filled completely', () => {
  it('does not stop reads, and held writes continue once there is room', async () => {
    const cluster = new FilledCluster()
    await cluster.begin()
    await cluster.fill()
    await cluster.time.advance(120_000)
    const node = cluster.nodeAt(2)
    assert.ok(node.lifecycle.isReady)
    const { siblings } = await cluster.settle(node.data.get('b', 'k', { r: 'all' }))
    assert.equal(siblings.length, 1)
    await cluster.empty()
    await cluster.settle(node.data.put('b', 'k', { ...request, w: 'all' }))
    for (const host of cluster.nodes) await cluster.settle(host.stop())
  })

  it('does not block administration: repair pauses, and bucket and quarantine changes are refused', async () => {
    const cluster = new FilledCluster()
    await cluster.begin()
    const key = keyOf(Buffer.from('b'), Buffer.from('k'))
    for (const { node } of cluster.nodes) {
      const dots = storedRow(node?.store, key)?.versions.map(({ dot }) => dot) ?? []
      await cluster.settle(node?.replica.ingest.quarantine(key, dots) ?? Promise.resolve())
    }
    await cluster.fill()
    const node = cluster.nodeAt(2)
    await cluster.settle(node.repair.service.pause())
    assert.equal(node.repair.service.pauseReason, 'paused by an operator')
    const ttl = { ttlSeconds: 60 }
    await assert.rejects(cluster.settle(changeBucket(node, 'b', ttl)), { code: 'disk_full' })
    assert.equal(node.cluster.propertiesOf('b').ttlSeconds, null)
    const [quarantined] = await cluster.settle(node.quarantine.list(1))
    assert.ok(quarantined)
    await assert.rejects(cluster.settle(node.quarantine.restore(quarantined.id)), {
      code: 'disk_full'
    })
    await cluster.empty()
    await cluster.settle(node.quarantine.restore(quarantined.id))
    await cluster.settle(cluster.full.stop())
    void cluster.full.start()
    assert.ok(await cluster.untilReady(60_000))
    assert.equal(cluster.nodeAt(2).repair.service.pauseReason, 'paused by an operator')
  })

  it('does not block repair between the other nodes', async () => {
    const cluster = new FilledCluster()
    await cluster.begin()
    await cluster.fill()
    const [, second, third] = [cluster.full, ...cluster.nodes]
    assert.ok(second && third)
    // A restart creates something new to prove and to store.
    await cluster.settle(second.stop())
    void second.start()
    assert.ok(await cluster.untilReady(60_000))
    await cluster.time.advance(60_000)
    third.crash()
    await cluster.time.advance(5000)
    for (let i = 0; i < 40; i++) {
      await cluster.settle(cluster.nodeAt(0).data.put('b', `missed ${i}`, { ...request, w: 1 }))
    }
    void third.start()
    assert.ok(await cluster.untilReady(60_000))
    const rootsOf = ({ node }: SimNode) =>
      Array.from({ length: cluster.partitions }, (_, i) => String(node?.trees.root(i)))
    const isLevel = () => rootsOf(second).join() === rootsOf(third).join()
    assert.ok(await cluster.time.runUntil(isLevel, 120_000))
  })
})
