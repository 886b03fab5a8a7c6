import { type Placement, regionIn } from '../../ring/layout.ts'
import { majority } from '../../ring/quorum.ts'
import { replicaCount } from '../../ring/replication.ts'
import type { Ring } from '../../ring/ring.ts'

/** The nodes that a backup could and could not read, for one partition or one of its leaves. */
export interface Attendance {
  readonly partition: number
  /** The replicas that were read. */
  readonly answered: readonly string[]
  readonly unreachableFallbacks: readonly string[]
  /** See `ClusterSource.smallestWriteQuorum`. */
  readonly smallestWriteQuorum: number
}

/**
 * Returns the unread nodes that may have acknowledged a write by themselves. If there are none, the backup has read a
 * node of every write quorum: a majority of all replicas, a majority of one region, or the smallest configured `w`.
 *
 * A majority of all replicas is not enough:
 *
 * 1. The line between two regions is cut. One region acknowledges writes with `local_quorum`.
 * 2. The other region has half of the replicas, and makes a backup without those writes.
 * 3. Retention deletes the last backup that had both regions.
 */
export function missingNodesOf(
  ring: Pick<Ring, 'inForce' | 'dead' | 'hostOf'>,
  { partition, answered, unreachableFallbacks, smallestWriteQuorum }: Attendance
): string[] {
  const missing = new Set<string>()
  for (const layout of ring.inForce) {
    const replicas = layout.replicas[partition] ?? []
    const unread = replicas.filter((id) => !answered.includes(id))
    const fallbacks = unreachableFallbacks.filter((id) => !replicas.includes(id))
    for (const { includes, needed } of writeQuorumsOf(layout, smallestWriteQuorum)) {
      const absent = [...unread, ...fallbacks].filter(includes)
      // The copies of a quorum are on distinct hosts.
      const absentHosts = new Set(absent.map(ring.hostOf)).size
      if (absentHosts < Math.min(needed, replicas.filter(includes).length)) continue
      // Writes that only dead members had are lost to the cluster too, so no backup can wait for them.
      for (const id of absent) if (!ring.dead.has(id)) missing.add(id)
    }
  }
  return [...missing].sort()
}

function writeQuorumsOf(layout: Placement, smallest: number) {
  const { replication } = layout
  const regional = [...replication].map(([region, copies]) => ({
    includes: (id: string) => regionIn(layout, id) === region,
    needed: majority(copies)
  }))
  const needed = Math.min(smallest, majority(replicaCount(replication)))
  return [{ includes: () => true, needed }, ...regional]
}
