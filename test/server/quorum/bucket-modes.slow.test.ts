import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { BucketProperties } from '../../../server/cluster/buckets/bucket-record.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { Node } from '../../../server/node/node.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../simulator/world/sim-node.ts'

const settings = [
  ...['repair.intervalMs=2000', 'cluster.heartbeatMs=500', 'tombstones.graceMs=1000'],
  // The result must not depend on which replica is asked.
  'readRepair.mode=off'
]
const waitMs = 120_000
const hourMs = 3_600_000
const text = (value: string) => ({ contentType: 'text/plain', meta: [], value: Buffer.from(value) })

class BucketCluster extends SimCluster {
  constructor() {
    super({ seed: 1, nodes: 3, settings })
  }

  async begin(type: BucketProperties['type'] = 'siblings'): Promise<void> {
    assert.ok(await this.start())
    await this.settle(changeBucket(this.nodeAt(0), 'b', { type }))
  }

  /** Starts with a value on all replicas that expires in a month. */
  async beginWithMonth(): Promise<void> {
    await this.begin()
    const write = { ...text('for a month'), w: 'all', ttlSeconds: 30 * 86_400 } as const
    await this.settle(this.nodeAt(2).data.put('b', 'k', write))
    await this.time.advance(30_000)
  }

  async loseDisk(node: SimNode): Promise<void> {
    await this.settle(node.stop())
    node.replaceDisk(new Map())
    void node.start()
    assert.ok(await this.untilReady(60_000))
    await this.time.advance(60_000)
  }

  async values(): Promise<string[]> {
    const { siblings } = await this.settle(this.nodeAt(0).data.get('b', 'k', { r: 'all' }))
    return siblings.map(({ value }) => String(value)).sort()
  }

  get collected(): readonly number[] {
    return this.nodes.map(({ node }) => (node as Node).repair.tombstoneCollector.counts.collected)
  }
}

describe('an lww bucket', () => {
  it('loses no write to a tombstone with a future timestamp', async () => {
    const cluster = new BucketCluster()
    await cluster.begin('lww')
    const [first] = cluster.nodes
    const { data } = cluster.nodeAt(0)
    await cluster.settle(data.put('b', 'k', text('old')))
    first?.skewTime(hourMs)
    await cluster.settle(data.delete('b', 'k', {}))
    first?.skewTime(-hourMs)
    await cluster.time.advance(waitMs)
    await cluster.settle(data.put('b', 'k', { ...text('new'), w: 'all' }))
    assert.deepEqual(await cluster.values(), ['new'])
  })

  it('loses no write to an expired value with a future timestamp', async () => {
    const cluster = new BucketCluster()
    await cluster.begin('lww')
    const [first, second, third] = cluster.nodes
    first?.skewTime(hourMs)
    await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', { ...text('old'), w: 'all' }))
    first?.skewTime(-hourMs)
    // This write supersedes the one from the future, and expires at once.
    const brief = { ...text('brief'), w: 'all', ttlSeconds: 1 } as const
    await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', brief))
    for (const { node } of [second, third] as SimNode[]) {
      // These nodes collect later.
      if (node !== null) node.repair.tombstoneCollector.collectSome = async () => true
    }
    await cluster.time.advance(waitMs)
    await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', { ...text('new'), w: 'all' }))
    await cluster.time.advance(10_000)
    assert.deepEqual(await cluster.values(), ['new'])
  })

  it('refuses a restore from quarantine over a newer write', async () => {
    const cluster = new BucketCluster()
    await cluster.begin('lww')
    const { data } = cluster.nodeAt(0)
    await cluster.settle(data.put('b', 'k', { ...text('old'), w: 'all' }))
    await cluster.time.advance(20_000)
    const [, , third] = cluster.nodes
    assert.ok(third)
    const before = third.disk.copy()
    await cluster.settle(data.delete('b', 'k', {}))
    const isCollected = () => cluster.collected.every((count) => count === 1)
    assert.ok(await cluster.time.runUntil(isCollected, waitMs))
    await cluster.settle(third.stop())
    third.replaceDisk(before)
    void third.start()
    assert.ok(await cluster.untilReady(60_000))
    await cluster.time.advance(60_000)
    const { quarantine } = cluster.nodeAt(2)
    const [entry] = await cluster.settle(quarantine.list(10))
    for (const ttlSeconds of [undefined, 30 * 86_400]) {
      await cluster.settle(data.put('b', 'k', { ...text('new'), w: 'all', ttlSeconds }))
      // One node's clock must not decide that the new value has expired.
      if (ttlSeconds !== undefined) third.jumpClock(1440 * hourMs)
      const restoring = cluster.settle(quarantine.restore(entry?.id ?? ''))
      await assert.rejects(restoring, { code: 'precondition_failed' })
    }
    third.jumpClock(-1440 * hourMs)
    assert.deepEqual(await cluster.values(), ['new'])
    await cluster.settle(data.delete('b', 'k', {}))
    await cluster.settle(quarantine.restore(entry?.id ?? ''))
    assert.deepEqual(await cluster.values(), ['old'])
  })
})

describe('a value with a time to live', () => {
  it('survives a blind write on a node whose clock is ahead', async () => {
    const cluster = new BucketCluster()
    await cluster.beginWithMonth()
    const [first] = cluster.nodes
    first?.jumpClock(1440 * hourMs)
    await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', { ...text('blind'), w: 'all' }))
    first?.jumpClock(-1440 * hourMs)
    await cluster.time.advance(10_000)
    assert.deepEqual(await cluster.values(), ['blind', 'for a month'])
  })

  for (const condition of [undefined, () => {}]) {
    const how = condition === undefined ? 'the context of' : 'a condition that is checked by'
    it(`survives a write with ${how} a read on a lone node that has booted with a wrong clock`, async () => {
      const cluster = new BucketCluster()
      await cluster.beginWithMonth()
      const [first] = cluster.nodes
      for (const peer of ['n2', 'n3']) cluster.network.cut('n1', peer)
      first?.reboot()
      first?.jumpClock(1440 * hourMs)
      void first?.start()
      await cluster.time.advance(60_000)
      const { data } = cluster.nodeAt(0)
      const { state, context } = await cluster.settle(data.get('b', 'k', { r: 1 }))
      assert.equal(state, 'deleted')
      const given =
        condition === undefined
          ? { context: context ?? undefined }
          : {
              onConditionRead: condition,
              conditions: {}
            }
      await cluster.settle(data.put('b', 'k', { ...text('next'), ...given, r: 1, w: 1 }))
      cluster.network.healAll()
      await cluster.time.advance(30_000)
      assert.deepEqual(await cluster.values(), ['for a month', 'next'])
    })
  }

  it('survives a clock that is ahead, and two disks replaced one after the other', async () => {
    const cluster = new BucketCluster()
    await cluster.beginWithMonth()
    cluster.nodes[1]?.jumpClock(1440 * hourMs)
    await cluster.time.advance(60_000)
    for (const node of cluster.nodes.slice(0, 2)) await cluster.loseDisk(node)
    assert.deepEqual(await cluster.values(), ['for a month'])
  })
})
