import { countHosts } from './hosts.ts'
import type { Placement } from './layout.ts'
import { majority } from './replication.ts'
import type { Ring } from './ring.ts'

/** Tells whether the nodes that pass a test are enough for some step on the gossiped table. */
export type TableQuorum = (ring: Ring, passes: (id: string) => boolean) => boolean

/**
 * The nodes that can decide about a generation: a majority of the hosts in every layout in force. They must also meet the
 * majorities of some partition, because a membership change hands the table to no more than a majority of each partition.
 */
export const isDecidingQuorum: TableQuorum = (ring, passes) =>
  ring.inForce.every(
    (layout) =>
      (isHostMajority(ring, layout, passes) ||
        layout.members.every(({ id }) => ring.dead.has(id))) &&
      replicaGroupsOf(layout).some((ids) => meetsMajoritiesOf(ring, ids, passes))
  )

/** A deciding quorum that meets every majority of every partition, even within one region. */
export const isFencingQuorum: TableQuorum = (ring, passes) =>
  isDecidingQuorum(ring, passes) &&
  ring.inForce.flatMap(replicaGroupsOf).every((ids) => meetsMajoritiesOf(ring, ids, passes))

/** Whether the members that pass the test are a majority of the living hosts of a layout. */
export function isHostMajority(ring: Ring, layout: Placement, passes: (id: string) => boolean) {
  const living = layout.members.map(({ id }) => id).filter((id) => !ring.dead.has(id))
  const { hosts, passing } = countHosts(ring, living, passes)
  return passing >= majority(hosts)
}

/** The replicas of each partition in each region. */
function replicaGroupsOf({ members, replication, replicas }: Placement): string[][] {
  const regions = new Map(members.map(({ id, region }) => [id, region]))
  const regionOf = (id: string) => ('n' in replication ? '' : regions.get(id))
  return replicas.flatMap((ids) => [...Map.groupBy(ids, regionOf).values()])
}

function meetsMajoritiesOf(ring: Ring, ids: readonly string[], passes: (id: string) => boolean) {
  return ids.filter((id) => !passes(id) && !ring.dead.has(id)).length < majority(ids.length)
}
