import { majority } from '../../ring/bucket-record.ts'
import type { QuorumSpec } from '../../ring/cluster-metadata.ts'

/** How many replicas a key has, in each region where there are several, and what quorums of them amount to. */
export class ReplicaPlaces {
  readonly #counts: readonly number[]
  readonly total: number

  constructor(counts: readonly number[]) {
    this.#counts = counts
    this.total = counts.reduce((sum, count) => sum + count, 0)
  }

  get hasRegions(): boolean {
    return this.#counts.length > 1
  }

  /** As `--set` takes it. */
  get setting(): string {
    if (!this.hasRegions) return `replication.n=${this.total}`
    const counts = this.#counts.map((count, i) => `${regionName(i)}=${count}`)
    return `replication.regions=${counts.join(',')}`
  }

  /** Of each node in turn: every region has as many as it has replicas, and then they begin again. */
  regionsOf(nodes: number): string[] {
    if (!this.hasRegions) return []
    const regions = this.#counts.flatMap((count, i) => Array<string>(count).fill(regionName(i)))
    return Array.from({ length: nodes }, (_, i) => regions[i % regions.length] ?? '')
  }

  /** What clients ask for. */
  get quorums(): QuorumSpec[] {
    const most = majority(this.total)
    const anywhere = ['quorum', 'quorum', most, most, 'one', 'all', this.total, 1] as const
    if (!this.hasRegions) return [...anywhere]
    return [
      ...anywhere,
      ...(['local_quorum', 'local_quorum', 'local_quorum', 'each_quorum'] as const)
    ]
  }

  /** How many replicas make up a quorum for somebody in this region. */
  needed(quorum: QuorumSpec, region: string | null): number {
    if (typeof quorum === 'number') return quorum
    if (quorum === 'one') return 1
    if (quorum === 'all') return this.total
    if (quorum === 'quorum' || !this.hasRegions) return majority(this.total)
    return this.#inRegions(quorum, region).reduce((sum, count) => sum + count, 0)
  }

  /** How many replicas of each region are at least among those that have answered, where `hinted` stand-ins did too. */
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

  /** How many replicas of each region have not answered at the most. */
  unheard(heard: readonly number[]): number[] {
    return this.#counts.map((count, i) => count - (heard[i] ?? 0))
  }

  #inRegions(quorum: QuorumSpec, region: string | null): number[] {
    const counts = (i: number) =>
      quorum === 'each_quorum' || (quorum === 'local_quorum' && regionName(i) === region)
    return this.#counts.map((count, i) => (this.hasRegions && counts(i) ? majority(count) : 0))
  }
}

function regionName(index: number): string {
  return `r${index + 1}`
}
