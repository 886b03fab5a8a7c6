import { allPartitions, type Ring } from './ring.ts'

/** Partitions that have the same replicas in every layout. */
export interface ReplicaGroup {
  /** The first of them, which stands for all. */
  readonly partition: number
  /** Their number. */
  readonly size: number
}

export interface ReplicaGroups {
  readonly groups: readonly ReplicaGroup[]
  /** For each partition, the index of its group. */
  readonly indexes: readonly number[]
}

const known = new WeakMap<Ring, ReplicaGroups>()

/** Groups the partitions of a ring, once. A cluster with as many members as replicas has one group. */
export function replicaGroupsOf(ring: Ring): ReplicaGroups {
  return known.getOrInsertComputed(ring, () => {
    const placementOf = (partition: number) =>
      [...ring.inForce.map(({ replicas }) => replicas[partition] ?? []), ring.pending(partition)]
        .map((ids) => ids.toSorted().join(','))
        .join(';')
    const lists = [...Map.groupBy(allPartitions(ring), placementOf).values()]
    const indexes = allPartitions(ring)
    for (const [index, list] of lists.entries()) for (const one of list) indexes[one] = index
    return {
      groups: lists.map((list) => ({ partition: list[0] ?? 0, size: list.length })),
      indexes
    }
  })
}
