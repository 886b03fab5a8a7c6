import { sumOf } from '../../../core/lists.ts'
import type { Claimant } from '../../../ring/claim/claimant.ts'
import type { ReplicaTable } from '../../../ring/claim/copysets.ts'
import { rebalance } from '../../../ring/claim/rebalance.ts'
import { divideWeights, SpreadRule } from '../../../ring/claim/shares.ts'
import { withoutRegions } from '../../../ring/replication.ts'

/** The table of one region through a series of changes, and the figures by which a placement is judged. */
export class ChangingCluster {
  members: readonly Claimant[] = []
  table: ReplicaTable
  readonly #n: number

  constructor(members: readonly Claimant[], partitions = 1024, n = 3) {
    this.#n = n
    this.table = Array.from({ length: partitions }, () => [])
    this.change(members)
  }

  /** Returns the copies that the change moves, in fair shares of the larger of the two clusters. */
  change(members: readonly Claimant[]): number {
    const before = this.table
    const next = { members, replication: withoutRegions(this.#n) }
    const fairShare = (this.#n * before.length) / Math.max(members.length, this.members.length)
    this.table = rebalance(before, next, new Map(), this.members)
    this.members = members
    const added = this.table.flatMap((ids, at) => ids.filter((id) => !before[at]?.includes(id)))
    return added.length / fairShare
  }

  /** The average number of members with which a member shares a partition. */
  get partners(): number {
    const pairs = this.table.flatMap((ids) => ids.flatMap((a) => ids.map((b) => `${a} ${b}`)))
    return (new Set(pairs).size - new Set(this.table.flat()).size) / this.members.length
  }

  /** The load of the fullest member for its weight, against the least that zones and hosts allow without groups. */
  get imbalance(): number {
    const shares = new SpreadRule(divideWeights(this.members), this.#n).shares(this.table.length)
    const copies = Map.groupBy(this.table.flat(), (id) => id)
    const fullest = Math.max(...shares.map((one) => (copies.get(one.id)?.length ?? 0) / one.weight))
    return fullest / Math.max(...shares.map(({ share, weight }) => share / weight))
  }
}

export function meanOf(values: readonly number[]): number {
  return sumOf(values, (value) => value) / values.length
}
