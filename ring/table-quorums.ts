import { idsOf } from '../core/lists.ts'
import { countHosts } from './hosts.ts'
import type { Placement } from './layout.ts'
import { isMetBy, majority, type ReplicaFilter, regionalMajorities } from './quorum.ts'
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
 * The nodes that know every generation, or its proposal: a majority of some partition's replicas in one region, which overlaps
 * every fencing quorum. A region that is cut off has them.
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
  const isOutside = (id: string) => !passes(id) && !ring.dead.has(id)
  return layout.replicas
    .flatMap((_, partition) => regionalMajorities(layout, partition))
    .map((group) => !isMetBy([group], isOutside))
}
