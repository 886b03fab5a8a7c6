import { sum } from '../core/lists.ts'

/** The number of replicas of each key, by region. A cluster without regions has only the `unnamedRegion`. */
export type Replication = ReadonlyMap<string, number>

/** The numbers that an operator asks for: one for every region, or some by region. */
export type ReplicaRequest = number | Readonly<Record<string, number>>

/** The region of a cluster that has `replication.n`. It includes every member, whatever the member calls its region. */
export const unnamedRegion = ''

export function withoutRegions(copies: number): Replication {
  return new Map([[unnamedRegion, copies]])
}

/** The number of replicas of a key, over all regions. */
export function replicaCount(replication: Replication): number {
  return sum([...replication.values()])
}

/** The region of `replication` in which a member counts. That region may have no replicas. */
export function countedRegion(
  replication: Replication,
  member?: { readonly region: string }
): string {
  return replication.has(unnamedRegion) ? unnamedRegion : (member?.region ?? unnamedRegion)
}

export const quorumNames = [
  'one',
  'quorum',
  'all',
  'local_quorum',
  'each_quorum',
  'available'
] as const

/** How many replicas must respond. `quorum` is a majority, and `available` is one if that can be had. */
export type QuorumSpec = number | (typeof quorumNames)[number]
