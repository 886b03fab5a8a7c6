import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { AnnealError } from '../../../core/errors.ts'
import type { Node } from '../../../server/node/node.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../simulator/world/sim-node.ts'
import { storedRow } from '../../simulator/world/stored-row.ts'

const mebi = 1024 * 1024
/** Less than the 256 MiB that values need, and enough for deletes. */
const nearlyFullBytes = 100 * mebi
/** Too little for deletes as well. */
const fullBytes = 20 * mebi
const large = Buffer.alloc(10_000, 1)

class Filling extends SimCluster {
  constructor(nodes: number, settings: readonly string[] = []) {
    super({
      seed: 1,
      nodes,
      settings: ['repair.enabled=false', 'readRepair.mode=off', ...settings]
    })
  }

  async begin(): Promise<this> {
    assert.ok(await this.start())
    for (const key of ['a', 'b', 'c']) await this.put(0, key, large, 'all')
    return this
  }

  put(at: number, key: string, value = large, w: 'all' | 'quorum' = 'quorum') {
    const request = { contentType: 'text/plain', meta: [], value, w }
    return this.settle(this.nodeAt(at).data.put('x', key, request))
  }

  delete(at: number, key: string, w: 'all' | 'quorum' = 'quorum') {
    return this.settle(this.nodeAt(at).data.delete('x', key, { w }))
  }

  /** Sets the free space of some nodes, and waits until their peers know it. */
  async leave(bytes: number, ...nodes: readonly SimNode[]): Promise<void> {
    for (const { disk } of nodes) disk.freeBytes = bytes
    await this.time.advance(10_000)
  }

  replicasOf(key: string): readonly SimNode[] {
    const { ring } = this.nodeAt(0).cluster
    const { ringPosition } = objectKey(key)
    const ids = ring.replicas((ringPosition[0] ?? 0) >> 4)
    return ids.flatMap((id) => this.nodes.find((node) => node.id === id) ?? [])
  }
}

const objectKey = (key: string) => keyOf(Buffer.from('x'), Buffer.from(key))

function holdsValue(node: Node | null, key: string): boolean {
  const versions = storedRow(node?.store, objectKey(key))?.versions ?? []
  return versions.some(({ tombstone }) => !tombstone)
}

async function failure(writing: Promise<unknown>): Promise<AnnealError> {
  try {
    await writing
  } catch (thrown) {
    return AnnealError.from(thrown)
  }
  return assert.fail('the write was accepted')
}

describe('while all disks are nearly full', () => {
  it('the error for a value names the nodes, the free space and the remedy', async () => {
    for (const nodes of [3, 5]) {
      const cluster = await new Filling(nodes).begin()
      await cluster.leave(nearlyFullBytes, ...cluster.nodes)
      for (const [at] of cluster.nodes.entries()) {
        const { code, message, details } = await failure(cluster.put(at, 'a', Buffer.from('small')))
        assert.equal(code, 'disk_full')
        const full = cluster.replicasOf('a').map(({ id }) => id)
        assert.deepEqual(details['full'], full)
        for (const id of full)
          assert.match(message, new RegExp(`${id} .100 MiB free, limit 256 MiB`))
        assert.match(message, /delete keys, free or add disk space/)
        assert.doesNotMatch(message, /start|down/)
      }
    }
  })

  it('every node accepts deletes', async () => {
    const cluster = await new Filling(5).begin()
    await cluster.leave(nearlyFullBytes, ...cluster.nodes)
    for (const [at] of cluster.nodes.entries()) await cluster.delete(at, `no ${at}`, 'all')
    await cluster.delete(0, 'a', 'all')
    for (const { node } of cluster.nodes) assert.equal(holdsValue(node, 'a'), false)
  })

  it('nodes that are down are named as well, and deletes go on without them', async () => {
    const cluster = await new Filling(3).begin()
    await cluster.leave(nearlyFullBytes, ...cluster.nodes)
    cluster.nodes[2]?.crash()
    await cluster.time.advance(10_000)
    const { code, message } = await failure(cluster.put(0, 'a'))
    assert.equal(code, 'disk_full')
    assert.match(message, /down: n3\): bring back n3, or/)
    await cluster.delete(0, 'a')
    cluster.nodes[1]?.crash()
    await cluster.time.advance(10_000)
    // Room alone would not help.
    assert.equal((await failure(cluster.put(0, 'b'))).code, 'quorum_unavailable')
  })

  it('deletes are refused below their reserve, and accepted again above it', async () => {
    const cluster = await new Filling(3).begin()
    await cluster.leave(fullBytes, ...cluster.nodes)
    const { code, message } = await failure(cluster.delete(0, 'a'))
    assert.equal(code, 'disk_full')
    assert.match(message, /deletes too.*free or add disk space/)
    assert.doesNotMatch(message, /delete keys/)
    await cluster.leave(nearlyFullBytes, ...cluster.nodes)
    await cluster.delete(0, 'a', 'all')
  })
})

describe('while one disk of three is nearly full', () => {
  it('it accepts deletes from every node, but no values', async () => {
    const cluster = await new Filling(3).begin()
    const [full] = cluster.nodes
    assert.ok(full)
    await cluster.leave(nearlyFullBytes, full)
    for (const [at, key] of ['a', 'b', 'c'].entries()) {
      await cluster.put(at, `new ${key}`)
      assert.equal(holdsValue(full.node, `new ${key}`), false)
      await cluster.delete(at, key, 'all')
      assert.equal(holdsValue(full.node, key), false)
    }
    const { message, details } = await failure(cluster.put(1, 'all', large, 'all'))
    assert.deepEqual(details['full'], [full.id])
    assert.match(message, /100 MiB free/)
  })

  it('it refuses values before its peers know, and reports its free space', async () => {
    const cluster = await new Filling(3).begin()
    const [full] = cluster.nodes
    assert.ok(full)
    full.disk.freeBytes = nearlyFullBytes
    assert.ok(await cluster.time.runUntil(() => full.node?.disk.full !== null, 10_000))
    const { code, message } = await failure(cluster.put(1, 'a', large, 'all'))
    assert.equal(code, 'disk_full', message)
    assert.match(message, new RegExp(`${full.id} .100 MiB free, limit 256 MiB`))
  })

  it('missed deletes reach it by hints and repair, while new values wait', async () => {
    for (const way of ['hints.enabled=true', 'hints.enabled=false']) {
      const cluster = await new Filling(3, [way]).begin()
      const [first, , full] = cluster.nodes
      assert.ok(first && full)
      full.crash()
      await cluster.time.advance(10_000)
      await cluster.put(0, 'new')
      for (const key of ['a', 'b', 'c']) await cluster.delete(0, key)
      await cluster.leave(nearlyFullBytes, full)
      void full.start()
      assert.ok(await cluster.untilReady(60_000))
      const isEmptied = () => !['a', 'b', 'c'].some((key) => holdsValue(full.node, key))
      if (way.endsWith('false')) {
        const { runs } = cluster.nodeAt(0).repair.service
        runs.start({ mode: 'incremental', dryRun: false, partitions: null })
      }
      assert.ok(await cluster.time.runUntil(isEmptied, 60_000), way)
      await cluster.time.advance(60_000)
      assert.equal(holdsValue(full.node, 'new'), false)
    }
  })
})
