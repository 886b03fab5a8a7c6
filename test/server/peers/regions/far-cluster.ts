import assert from 'node:assert/strict'
import { partitionOf } from '../../../../ring/ring-position.ts'
import type { PutRequest } from '../../../../server/data/data-request.ts'
import type { Cause } from '../../../../server/peers/requests.ts'
import { storedRow } from '../../../simulator/world/stored-row.ts'
import { OperatedCluster } from '../../membership/operated-cluster.ts'

interface Options {
  /** The region of each initial member, and then of each spare node. */
  readonly regions: readonly string[]
  readonly spares?: number
  readonly settings?: readonly string[]
}

export const roundTripMs = 200

/** A simulated cluster with three copies in each region, and slow lines between the regions. */
export class FarCluster extends OperatedCluster {
  static async open({ regions, spares = 0, settings = [] }: Options): Promise<FarCluster> {
    const copies = [...new Set(regions)].map((region) => `${region}=3`)
    const initialMembers = regions.length - spares
    const all = [`replication.regions=${copies}`, ...settings]
    const cluster = new FarCluster({
      initialMembers,
      nodes: regions.length,
      regions,
      settings: all
    })
    const latency = { minMs: 0.45 * roundTripMs, maxMs: 0.55 * roundTripMs }
    for (const [a, b] of cluster.#farPairs()) cluster.sim.network.setLatency(a, b, latency)
    await cluster.startNodes(...cluster.sim.nodes.slice(0, initialMembers).map(({ id }) => id))
    // The first reads after a start wait for all replicas.
    await cluster.sim.time.advance(2000)
    return cluster
  }

  cutOff(region: string): void {
    for (const [a, b] of this.#farPairs()) {
      if (this.host(a).region === region) this.sim.network.cut(a, b)
    }
  }

  write(id: string, key: string, options: Partial<PutRequest> = {}) {
    const value = Buffer.from(this.sim.random.bytes(512))
    const request = {
      value,
      contentType: 'text/plain',
      meta: [],
      w: 'local_quorum',
      ...options
    } as const
    return this.node(id).data.put('b', key, request)
  }

  replicasOf(key: string): readonly string[] {
    const [{ data, cluster } = assert.fail('no node runs')] = this.running
    return cluster.ring.replicas(
      partitionOf(data.checkKey('b', key).ringPosition, this.sim.partitions)
    )
  }

  /** The running nodes that have a row for the key. */
  holdersOf(key: string): string[] {
    const holders = this.running.filter(({ store, data }) =>
      storedRow(store, data.checkKey('b', key))
    )
    return holders.map(({ id }) => id)
  }

  get areTreesEqual(): boolean {
    return Array.from({ length: this.sim.partitions }).every((_, partition) => {
      const replicas = this.running.filter(({ isReplica }) => isReplica(partition))
      return new Set(replicas.map(({ trees }) => trees.root(partition).toHex())).size === 1
    })
  }

  get hints(): number {
    const backlogs = this.running.flatMap(({ handoff }) => handoff.store.backlog())
    return backlogs.reduce((sum, { count }) => sum + count, 0)
  }

  /** The requests of these causes that running nodes have sent to other regions. */
  crossed(...causes: readonly Cause[]) {
    const total = { requests: 0, bytes: 0 }
    for (const { peers, cluster } of this.running) {
      for (const [id, { byCause }] of peers.traffic.byPeer) {
        for (const [cause, counts] of byCause) {
          if (!cluster.isFar(id) || !causes.includes(cause)) continue
          total.requests += counts.requests
          total.bytes += counts.requestBytes + counts.responseBytes
        }
      }
    }
    return total
  }

  /** Resolves with the virtual milliseconds that a request takes. */
  async timed(request: Promise<unknown>): Promise<number> {
    const beganMs = this.sim.time.nowMs
    await this.sim.settle(request)
    return this.sim.time.nowMs - beganMs
  }

  #farPairs(): (readonly [string, string])[] {
    const { nodes } = this.sim
    return nodes.flatMap((a) =>
      nodes.flatMap((b) => (a.region === b.region ? [] : [[a.id, b.id] as const]))
    )
  }
}
