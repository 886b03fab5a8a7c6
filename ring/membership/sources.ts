import { except } from '../../core/lists.ts'
import type { Claimant } from '../claim/claimant.ts'
import { type Placement, regionIn } from '../layout.ts'
import { type Ring, rotate } from '../ring.ts'

/**
 * The replica from which a node of a new region gets a partition. One replica of the region fetches the rows over the slow
 * link, and the others wait for it. Undefined for that replica, and if the region has a replica in force.
 *
 * The choice does not depend on which nodes are up. A change waits for a new node anyway, and the rows would cross again.
 */
export function firstFilledFor(
  ring: Ring,
  target: Placement,
  partition: number,
  id: string
): string | undefined {
  const region = regionIn(target, id)
  if (ring.replication.has(region)) return undefined
  const near =
    target.replicas[partition]?.filter((other) => regionIn(target, other) === region) ?? []
  const [first] = rotate(near.sort(), partition)
  return first === id || near.some((other) => ring.replicas(partition).includes(other))
    ? undefined
    : first
}

/**
 * Lists the replicas that can fill a node, the best first: its host, its zone, its region, then the rest. Equally near
 * replicas take turns over the partitions.
 */
export function sourcesFor(ring: Ring, partition: number, node: Claimant): string[] {
  const others = except(ring.replicas(partition), node.id)
  const byDistance = Map.groupBy(others.sort(), (id) => {
    const source = ring.inForce.flatMap(({ members }) => members).findLast((one) => one.id === id)
    if (source?.region !== node.region) return 3
    return source.zone !== node.zone ? 2 : Number(source.host !== node.host)
  })
  return [0, 1, 2, 3].flatMap((distance) => rotate(byDistance.get(distance) ?? [], partition))
}
