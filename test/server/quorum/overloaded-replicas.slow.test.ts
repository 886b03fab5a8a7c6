import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { linkRequestsInFlightMax } from '../../../core/limits.ts'
import { partitionOf } from '../../../ring/ring-position.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../simulator/world/sim-node.ts'
import { storedRow } from '../../simulator/world/stored-row.ts'
import { loaded } from '../../storage/open-store.ts'

const settings = ['repair.enabled=false', 'readRepair.mode=off']
const put = { value: Buffer.from('x'), contentType: 'text/plain', meta: [] }
const key = keyOf(Buffer.from('b'), Buffer.from('k'))

class BusyCluster extends SimCluster {
  /** The nodes whose disk writes hang. */
  readonly stalled = new Set<string>()

  constructor() {
    super({ seed: 1, nodes: 5, settings })
    for (const { disk, id } of this.nodes) {
      const open = disk.open.bind(disk)
      disk.open = async (timers) => {
        const database = await open(timers)
        return {
          ...database,
          batch: async (operations) => {
            while (this.stalled.has(id)) await new Promise<void>((end) => timers.set(end, 100))
            return database.batch(operations)
          }
        }
      }
    }
  }

  get replicas(): SimNode[] {
    const { ring } = this.nodeAt(0).cluster
    const ids = ring.replicas(partitionOf(key.ringPosition, this.partitions))
    return ids.flatMap((id) => this.nodes.find((node) => node.id === id) ?? [])
  }
}

function up(simNode: SimNode | undefined) {
  assert.ok(simNode?.node)
  return simNode.node
}

describe('an overloaded replica gets no fallback', () => {
  it('for a write, because reads would not find the hint', async () => {
    const cluster = new BusyCluster()
    assert.ok(await cluster.start())
    const [first, second, third] = cluster.replicas
    for (const busy of [first, third]) {
      cluster.stalled.add(up(busy).id)
      // One large row would not get small writes refused.
      for (let i = 0; i < 33 * 8; i++)
        void up(busy).store.writeMeta(`much ${i}`, Buffer.alloc(128 * 1024))
    }
    const writing = cluster.settle(up(second).data.put('b', 'k', put))
    await assert.rejects(writing, { code: 'overloaded' })
    cluster.stalled.clear()
    const isDelivered = () => up(second).handoff.store.backlog().length === 0
    assert.ok(await cluster.time.runUntil(isDelivered, 60_000))
    for (const replica of cluster.replicas) assert.ok(storedRow(up(replica).store, key))
  })

  it('for a read, because the fallback holds nothing', async () => {
    const cluster = new BusyCluster()
    assert.ok(await cluster.start())
    const [first, second, third] = cluster.replicas
    await cluster.settle(up(first).data.put('b', 'k', { ...put, w: 'all' }))
    const { store, peers, data } = up(second)
    // Otherwise the read asks the fallbacks for hints first, and the overload ends meanwhile.
    const partition = partitionOf(key.ringPosition, cluster.partitions)
    const hasNoHints = ({ id }: SimNode) => peers.hintHolders(id, partition).length === 0
    assert.ok(await cluster.time.runUntil(() => cluster.replicas.every(hasNoHints), 5000))
    // Simulates a missed write.
    await cluster.settle(
      loaded(store, key, () =>
        store.mutate(key, () => ({ next: { versions: [], localActor: null }, result: null }))
      )
    )
    for (const busy of [first, third]) {
      for (let i = 0; i < linkRequestsInFlightMax; i++) {
        peers.request(
          up(busy).id,
          'small',
          { kind: 'askProgress', wantsSizes: false },
          5000,
          () => {}
        )
      }
    }
    const reading = cluster.settle(data.get('b', 'k', {}))
    await assert.rejects(reading, { code: 'quorum_unavailable' })
    await cluster.time.advance(5000)
    assert.equal((await cluster.settle(data.get('b', 'k', {}))).state, 'found')
  })
})
