import { sortedByKey } from '../core/order.ts'
import { sum } from '../core/sum.ts'

/** The number of replicas of each key, in total or per region. */
export type Replication = { readonly n: number } | { readonly regions: ReadonlyMap<string, number> }

/** The number of replicas of a key, over all regions. */
export function replicaCount(replication: Replication): number {
  return 'n' in replication ? replication.n : sum([...replication.regions.values()])
}

/** Lists the replicas by region, sorted. The region is null if the count is for the whole cluster. */
export function quotasOf(replication: Replication): { region: string | null; copies: number }[] {
  if ('n' in replication) return [{ region: null, copies: replication.n }]
  return sortedByKey(replication.regions).map(([region, copies]) => ({ region, copies }))
}

export const quorumNames = ['one', 'quorum', 'all', 'local_quorum', 'each_quorum'] as const

/** How many replicas must respond. `quorum` is a majority. */
export type QuorumSpec = number | (typeof quorumNames)[number]
