import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { sumOf } from '../../../core/lists.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../simulator/world/sim-node.ts'
import { storedRow } from '../../simulator/world/stored-row.ts'

const mebi = 1024 * 1024
const freeBytes = { plenty: 1e12, forDeletes: 100 * mebi, forNothing: 20 * mebi }
const intervalMs = 10_000
const request = { contentType: 'text/plain', meta: [], value: Buffer.from('x') }
const keysOf = (prefix: string, length: number) => Array.from({ length }, (_, i) => prefix + i)
const missed = keysOf('missed ', 100)
const deleted = keysOf('deleted ', 5)

/** Three nodes, of which one misses values and deletes. The node with the lower id of a pair usually initiates. */
class Cluster extends SimCluster {
  readonly full: SimNode

  constructor(fullAt: number, hints = false) {
    const settings = [
      `repair.intervalMs=${intervalMs}`,
      `hints.enabled=${hints}`,
      'readRepair.mode=off'
    ]
    super({ seed: 1, nodes: 3, settings })
    this.full = this.nodes[fullAt] as SimNode
  }

  /** The node returns with little free space. It is streamed to unless it holds other keys. */
  async begin(held: readonly string[], bytes: number, ...alsoFull: SimNode[]): Promise<void> {
    assert.ok(await this.start())
    await this.put([...held, ...deleted], 'all')
    await this.settle(this.full.stop())
    await this.put(missed, 'quorum')
    for (const key of deleted) await this.settle(this.nodeAt(1).data.delete('b', key, {}))
    for (const { disk } of [this.full, ...alsoFull]) disk.freeBytes = bytes
    await this.time.advance(5000)
    void this.full.start()
    assert.ok(await this.untilReady(60_000))
    await this.time.advance(2 * intervalMs)
  }

  async put(keys: readonly string[], w: 'all' | 'quorum'): Promise<void> {
    const { data } = this.nodeAt(1)
    await this.settle(Promise.all(keys.map((key) => data.put('b', key, { ...request, w }))))
  }

  total(counter: 'rowsSent' | 'refused'): number {
    return sumOf(this.nodes, ({ node }) => node?.repair.service.totals.all[counter] ?? 0)
  }

  /** Counts the keys for which the full node holds a value. */
  valuesOf(keys: readonly string[]): number {
    const rowOf = (key: string) =>
      storedRow(this.full.node?.store, keyOf(Buffer.from('b'), Buffer.from(key)))
    return keys.filter((key) => rowOf(key)?.versions.some(({ tombstone }) => !tombstone)).length
  }
}

describe('repair towards a full disk', () => {
  for (const [name, fullAt, hints, held] of [
    ['that responds', 2, false, 1000],
    ['that initiates', 0, false, 1000],
    ['that responds and would be streamed to', 2, false, 0],
    ['that initiates and would be streamed to', 0, false, 0],
    ['for which hints wait', 2, true, 0]
  ] as const) {
    it(`${name} ships only deletes, backs off, and resumes when there is room`, async () => {
      const cluster = new Cluster(fullAt, hints)
      await cluster.begin(keysOf('held ', held), freeBytes.forDeletes)
      assert.equal(cluster.valuesOf(deleted), 0)
      assert.ok(cluster.total('refused') >= missed.length)
      await cluster.time.advance(15 * intervalMs)

      // Each write that the node misses brings early rounds, and without hints also a priority mark.
      const [sent, refused] = [cluster.total('rowsSent'), cluster.total('refused')]
      for (let i = 0; i < 15; i++) {
        await cluster.put(missed.slice(i, i + 1), 'quorum')
        await cluster.time.advance(intervalMs)
      }
      assert.equal(cluster.total('rowsSent'), sent)
      // Both nodes of both pairs try at most twice in that time.
      const tries = (cluster.total('refused') - refused) / missed.length
      assert.ok(tries <= 8, `${tries} tries`)
      const reason = cluster.nodeAt(1).repair.service.reasonFor(cluster.full.id)
      assert.match(reason ?? '', /the disk of n. is nearly full, so \d+ partitions wait for room/)

      cluster.full.disk.freeBytes = freeBytes.plenty
      await cluster.time.advance(5000)
      assert.equal(cluster.valuesOf(missed), missed.length)
    })
  }

  it('ships the deletes although all disks are full', async () => {
    const cluster = new Cluster(0)
    await cluster.begin([], freeBytes.forDeletes, ...cluster.nodes)
    assert.equal(cluster.valuesOf(deleted), 0)
  })

  it('ships no deletes either until the disk takes them', async () => {
    const cluster = new Cluster(2)
    await cluster.begin([], freeBytes.forNothing)
    await cluster.time.advance(30 * intervalMs)
    assert.equal(cluster.total('rowsSent'), 0)
    assert.equal(cluster.valuesOf(deleted), deleted.length)
    cluster.full.disk.freeBytes = freeBytes.forDeletes
    await cluster.time.advance(intervalMs)
    assert.equal(cluster.valuesOf(deleted), 0)
  })

  it("ends an operator's repair with the reason, and proves the partitions that lack no value", async () => {
    const cluster = new Cluster(2)
    await cluster.begin([], freeBytes.forDeletes)
    const { ring } = cluster.nodeAt(0).cluster
    const partitionOf = (key: string) =>
      cluster.nodeAt(0).trees.leafOf(keyOf(Buffer.from('b'), Buffer.from(key))).partition
    const gone = missed.filter((key) => partitionOf(key) === partitionOf('missed 0'))
    for (const key of gone) await cluster.settle(cluster.nodeAt(1).data.delete('b', key, {}))
    const equal = ring.partitions - new Set(missed.map(partitionOf)).size + 1
    for (const [at, done] of [
      [0, ring.partitions + equal],
      [2, 2 * equal]
    ] as const) {
      const { runs } = cluster.nodeAt(at).repair.service
      const { id } = runs.start({ mode: 'incremental', dryRun: false, partitions: null })
      assert.ok(await cluster.time.runUntil(() => runs.status(id).state === 'failed', 15_000))
      const { reason, counters, partitions } = runs.status(id)
      assert.match(reason ?? '', /rows were refused because the disk of n3 is nearly full/)
      assert.equal(counters.rowsSent + counters.rowsReceived, 0)
      assert.ok(counters.refused >= missed.length - gone.length)
      assert.equal(partitions.done, done)
    }
  })
})
