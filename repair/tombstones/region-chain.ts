import { assert } from '../../core/assert.ts'
import { distinct, except } from '../../core/lists.ts'
import { getOrCreate } from '../../core/maps.ts'
import {
  joinWatermarks,
  meetWatermarks,
  noWatermark,
  type WatermarkVector
} from './watermark-vector.ts'
import type { WatermarksOptions } from './watermarks-options.ts'

type ByName = ReadonlyMap<string, WatermarkVector>

/** What one replica tells another about a partition. Both maps are by region. */
export interface RegionStatement {
  /** The sender has every write up to this vector that was stored in the region. */
  readonly gathered: ByName
  /** Every replica of the region has every write up to this vector. */
  readonly complete: ByName
}

interface RegionChainOptions extends Pick<WatermarksOptions, 'selfId' | 'replicasOf' | 'regionOf'> {
  /** The counters that this node has proven with each of these peers. Without peers, they are the reported counters. */
  readonly provenWith: (peers: readonly string[], partition: number) => WatermarkVector
}

/** `floors` is by node: what the other replicas of this region have gathered from all regions. */
type Heard = Record<'gathered' | 'complete' | 'floors', Map<string, WatermarkVector>>

/**
 * Concludes a watermark from a chain of sessions, so that each pair of regions needs only one: up to a delegate, across,
 * and down again. A replica that is equal with a peer has whatever the peer had gathered before that session. See
 * docs/internals/watermarks.md#regions.
 */
export class RegionChain {
  readonly #options: RegionChainOptions
  readonly #heard = new Map<number, Heard>()
  readonly #statements = new Map<number, RegionStatement>()

  constructor(options: RegionChainOptions) {
    this.#options = options
  }

  /** Whether the partition has several regions, and several replicas in one of them. */
  appliesTo(partition: number): boolean {
    const { replicasOf, regionOf } = this.#options
    const replicas = replicasOf(partition)
    const regions = new Set(replicas.map(regionOf)).size
    return regions > 1 && regions < replicas.length
  }

  /** Returns this node's statement about all regions. */
  statement(partition: number): RegionStatement {
    return getOrCreate(this.#statements, partition, () => this.#derive(partition))
  }

  /** Call it when `provenWith` has changed, for one partition or for all. */
  invalidate(partition?: number): void {
    if (partition === undefined) this.#statements.clear()
    else this.#statements.delete(partition)
  }

  /** Adopts the statement that a peer made before a session, as far as the session has `proven`. */
  adopt(
    partition: number,
    peer: string,
    statement: RegionStatement,
    proven: WatermarkVector
  ): void {
    const { selfId, replicasOf, regionOf } = this.#options
    const heard = getOrCreate(this.#heard, partition, () => ({
      gathered: new Map(),
      complete: new Map(),
      floors: new Map()
    }))
    this.invalidate(partition)
    const raise = (list: keyof Heard, name: string, vector = noWatermark) => {
      const before = heard[list].get(name) ?? noWatermark
      heard[list].set(name, joinWatermarks(before, meetWatermarks(proven, vector)))
    }
    const regions = distinct(replicasOf(partition).map(regionOf))
    for (const region of regions) {
      raise('gathered', region, statement.gathered.get(region))
      raise('complete', region, statement.complete.get(region))
    }
    if (regionOf(peer) !== regionOf(selfId)) return
    const gathered = regions.map((region) => statement.gathered.get(region) ?? noWatermark)
    raise('floors', peer, gathered.reduce(meetWatermarks))
  }

  forget(partition: number): void {
    this.#heard.delete(partition)
    this.invalidate(partition)
  }

  #derive(partition: number): RegionStatement {
    const { selfId, replicasOf, regionOf, provenWith } = this.#options
    const heard = this.#heard.get(partition)
    const others = Map.groupBy(replicasOf(partition), regionOf)
    const gathered = new Map<string, WatermarkVector>()
    const complete = new Map<string, WatermarkVector>()
    for (const [region, ids] of others) {
      const peers = except(ids, selfId)
      others.set(region, peers)
      const direct = provenWith(peers, partition)
      gathered.set(region, joinWatermarks(direct, heard?.gathered.get(region) ?? noWatermark))
      complete.set(region, heard?.complete.get(region) ?? noWatermark)
    }
    // For its own region, a node trusts only its disk and the word of each neighbour.
    const neighbours = others.get(regionOf(selfId)) ?? []
    const floors = neighbours.map((id) => heard?.floors.get(id) ?? noWatermark)
    complete.set(regionOf(selfId), floors.reduce(meetWatermarks, leastOf(gathered)))
    return { gathered, complete }
  }
}

/** The minimum over all regions. */
export function leastOf(vectors: ByName): WatermarkVector {
  assert(vectors.size > 0, 'a partition has a replica in some region')
  return vectors.values().reduce(meetWatermarks)
}

/** Returns the part of a statement that concerns one region. Only this part is sent to other regions. */
export function statementAbout(
  region: string,
  { gathered, complete }: RegionStatement
): RegionStatement {
  const pick = (vectors: ByName) => new Map([...vectors].filter(([name]) => name === region))
  return { gathered: pick(gathered), complete: pick(complete) }
}
