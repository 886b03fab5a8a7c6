import type { Placement } from './layout.ts'
import { majority } from './replication.ts'
import type { Ring } from './ring.ts'

/**
 * Whether the replicas that pass the test may decide about a consistent key. They must be a majority of all replicas, across
 * regions, in every layout in force.
 */
export function isVotingMajority(
  ring: Ring,
  partition: number,
  passes: (id: string) => boolean
): boolean {
  return ring.inForce.every((layout) => isMajorityOf(layout, partition, passes, ring.dead))
}

/** Like `isVotingMajority`, for one layout. If an operator has declared its majority dead, all other replicas are enough. */
export function isMajorityOf(
  layout: Placement,
  partition: number,
  passes: (id: string) => boolean,
  dead: ReadonlySet<string> = new Set()
): boolean {
  const replicas = layout.replicas[partition] ?? []
  let living = 0
  let passing = 0
  for (const id of replicas) {
    if (dead.has(id)) continue
    living++
    if (passes(id)) passing++
  }
  return passing >= Math.min(majority(replicas.length), living)
}
