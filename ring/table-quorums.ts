import { idsOf } from '../core/lists.ts'
import { countHosts } from './hosts.ts'
import type { Placement } from './layout.ts'
import {
  isMetBy,
  layoutMajority,
  majority,
  type ReplicaFilter,
  regionalMajorities
} from './quorum.ts'
import type { Ring } from './ring.ts'

/** Tells whether the nodes that pass a filter are enough for some step on the gossiped table. */
export type TableQuorum = (ring: Ring, passes: ReplicaFilter) => boolean

/**
 * The nodes that can decide about a generation: a majority of the hosts in every layout in force. They must also overlap the
 * majorities of some partition, because a membership change hands the table to no more than a majority of each partition.
 */
export const isDecidingQuorum: TableQuorum = (ring, passes) =>
  ring.inForce.every(
    (layout) =>
      (isHostMajority(ring, layout, passes) ||
        layout.members.every(({ id }) => ring.dead.has(id))) &&
      overlapsIn(ring, layout, passes).includes(true)
  )

/** A deciding quorum that overlaps every majority of every partition, even within one region. */
export const isFencingQuorum: TableQuorum = (ring, passes) =>
  isDecidingQuorum(ring, passes) &&
  ring.inForce.every((layout) => !overlapsIn(ring, layout, passes).includes(false))

/**
 * A deciding quorum that overlaps every majority of all replicas of every partition. It fences a bucket that no region
 * serves alone, and so may lack a whole region. Without regions, it equals the fencing quorum.
 */
export const isGlobalFencingQuorum: TableQuorum = (ring, passes) =>
  isDecidingQuorum(ring, passes) &&
  ring.inForce.every((layout) =>
    layout.replicas.every(
      (_, partition) => !isMetBy(layoutMajority(layout, partition), isOutsideOf(ring, passes))
    )
  )

/**
 * The nodes that know the result of every fencing quorum, or its proposal: a majority of some partition's replicas in one
 * region. A region that is cut off has them.
 */
export const isLearningQuorum: TableQuorum = (ring, passes) =>
  ring.inForce.every((layout) =>
    layout.replicas.some((_, partition) =>
      regionalMajorities(layout, partition).some((group) => isMetBy([group], passes))
    )
  )

/** Whether the members that pass the filter are a majority of the living hosts of a layout. */
export function isHostMajority(ring: Ring, layout: Placement, passes: ReplicaFilter): boolean {
  const living = idsOf(layout.members).filter((id) => !ring.dead.has(id))
  const { hosts, passing } = countHosts(ring, living, passes)
  return passing >= majority(hosts)
}

/** Tells for each partition and region whether every majority of its replicas includes a node that passes the filter. */
function overlapsIn(ring: Ring, layout: Placement, passes: ReplicaFilter): boolean[] {
  const isOutside = isOutsideOf(ring, passes)
  return layout.replicas
    .flatMap((_, partition) => regionalMajorities(layout, partition))
    .map((group) => !isMetBy([group], isOutside))
}

/** Returns the filter of the living nodes that do not pass. */
function isOutsideOf(ring: Ring, passes: ReplicaFilter): ReplicaFilter {
  return (id) => !passes(id) && !ring.dead.has(id)
}
