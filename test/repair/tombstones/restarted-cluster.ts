import assert from 'node:assert/strict'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../simulator/world/sim-node.ts'

/** A simulated cluster that collects tombstones at once, and whose last node restarts. */
export class RestartedCluster extends SimCluster {
  static async open(nodes = 3): Promise<RestartedCluster> {
    const settings = ['repair.intervalMs=2000', 'tombstones.graceMs=0']
    if (nodes === 1) settings.push('replication.n=1')
    const cluster = new RestartedCluster({ seed: 1, nodes, partitions: 8, settings })
    assert.equal(await cluster.start(), true)
    return cluster
  }

  get last(): SimNode {
    return this.nodes.at(-1) ?? assert.fail()
  }

  /** The number of entries in the largest report table or watermark. */
  get entries(): number {
    const all = this.nodes.map((_, i) => this.nodeAt(i).replica.watermarks)
    return Math.max(...all.flatMap((one) => [one.reports.table.size, one.vector(0).size]))
  }

  /** The size of the first node's rows with reports, proofs, watermarks and archives. */
  get storedBytes(): number {
    const rows = [...(this.nodes[0]?.disk.copy() ?? [])].filter(([key]) => key.startsWith('k'))
    return rows.reduce((sum, [key, value]) => sum + key.length + value.length, 0)
  }

  async put(key: string): Promise<void> {
    const request = { contentType: 'text/plain', meta: [], value: Buffer.from(key) }
    await this.settle(this.nodeAt(this.nodes.length - 1).data.put('b', key, request))
  }

  async stateOf(key: string): Promise<string> {
    return (await this.settle(this.nodeAt(0).data.get('b', key, { r: 'all' }))).state
  }

  async startLast(): Promise<void> {
    void this.last.start()
    assert.equal(await this.untilReady(60_000), true)
  }

  /** Restarts the last node, cleanly and by a crash in turns. Start number n writes the key n. */
  async restart(times: number, { write }: { write: boolean }): Promise<void> {
    for (let start = 0; start < times; start++) {
      if (start % 2 === 0) this.last.crash()
      else await this.settle(this.last.stop())
      await this.startLast()
      if (write) await this.put(String(start))
    }
    await this.time.advance(20_000)
  }

  async deleteAndCollect(key: string): Promise<void> {
    assert.equal(await this.stateOf(key), 'found')
    await this.settle(this.nodeAt(0).data.delete('b', key, { w: 'all' }))
    await this.time.advance(90_000)
    assert.equal(await this.stateOf(key), 'none', 'the tombstone is collected')
  }
}
