import { majority } from '../../../ring/quorum.ts'
import {
  type QuorumSpec,
  type Replication,
  replicaCount,
  unnamedRegion
} from '../../../ring/replication.ts'

/** The replication factor per region, and the resulting quorum sizes. */
export class ReplicaPlacement {
  readonly #counts: readonly number[]
  readonly total: number

  constructor(counts: readonly number[]) {
    this.#counts = counts
    this.total = counts.reduce((sum, count) => sum + count, 0)
  }

  static of(replication: Replication): ReplicaPlacement {
    if (replication.has(unnamedRegion)) return new ReplicaPlacement([replicaCount(replication)])
    // Either of the first two regions may be retired, or not added yet.
    const length = Math.max(2, replication.size)
    return new ReplicaPlacement(
      Array.from({ length }, (_, i) => replication.get(regionName(i)) ?? 0)
    )
  }

  /** The placement after an operator has set the number of replicas. */
  withReplicas(count: number): ReplicaPlacement {
    return new ReplicaPlacement(this.#counts.map(() => count))
  }

  /** The number of replicas that nodes of this region hold. */
  countIn(region: string | null): number {
    if (!this.hasRegions) return this.total
    return this.#counts.find((_, i) => regionName(i) === region) ?? 0
  }

  get hasRegions(): boolean {
    return this.#counts.length > 1
  }

  /** The replication setting in `--set` syntax. */
  get setting(): string {
    if (!this.hasRegions) return `replication.n=${this.total}`
    const counts = this.#counts.map((count, i) => `${regionName(i)}=${count}`)
    return `replication.regions=${counts.join(',')}`
  }

  /** Assigns regions to nodes: one node per replica, repeated cyclically. */
  regionsOf(nodes: number): string[] {
    if (!this.hasRegions) return []
    const regions = this.#counts.flatMap((count, i) => Array<string>(count).fill(regionName(i)))
    return Array.from({ length: nodes }, (_, i) => regions[i % regions.length] ?? '')
  }

  /** The quorums that clients may request. */
  get quorums(): QuorumSpec[] {
    const most = majority(this.total)
    const anywhere = ['quorum', 'quorum', most, most, 'one', 'all', this.total, 1] as const
    if (!this.hasRegions) return [...anywhere]
    return [
      ...anywhere,
      ...(['local_quorum', 'local_quorum', 'local_quorum', 'each_quorum'] as const)
    ]
  }

  /** Returns the quorum size for a request in this region. */
  needed(quorum: QuorumSpec, region: string | null): number {
    if (typeof quorum === 'number') return quorum
    if (quorum === 'one') return 1
    if (quorum === 'all') return this.total
    const isOutside = quorum === 'local_quorum' && region !== null && this.countIn(region) === 0
    if (quorum === 'quorum' || !this.hasRegions || isOutside) return majority(this.total)
    return this.#inRegions(quorum, region).reduce((sum, count) => sum + count, 0)
  }

  /** Returns the minimum number of replicas per region that answered, if `hinted` answers came from fallbacks. */
  heard(
    quorum: QuorumSpec,
    region: string | null,
    { answered, hinted }: { readonly answered: number; readonly hinted: number }
  ): number[] {
    const asked = this.#inRegions(quorum, region)
    return this.#counts.map((count, i) =>
      Math.max(0, answered - hinted - (this.total - count), (asked[i] ?? 0) - hinted)
    )
  }

  /** Returns the maximum number of replicas per region that did not answer. */
  unheard(heard: readonly number[]): number[] {
    return this.#counts.map((count, i) => count - (heard[i] ?? 0))
  }

  /** Returns for each region whether a majority of its replicas answered. */
  majorities(heard: readonly number[]): boolean[] {
    return this.#counts.map((count, i) => this.hasRegions && (heard[i] ?? 0) >= majority(count))
  }

  #inRegions(quorum: QuorumSpec, region: string | null): number[] {
    const counts = (i: number) =>
      quorum === 'each_quorum' || (quorum === 'local_quorum' && regionName(i) === region)
    return this.#counts.map((count, i) =>
      this.hasRegions && count > 0 && counts(i) ? majority(count) : 0
    )
  }
}

export function regionName(index: number): string {
  return `r${index + 1}`
}
