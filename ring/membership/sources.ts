import type { Claimant } from '../claim/claimant.ts'
import { type Ring, rotate } from '../ring.ts'

/**
 * Lists the replicas that can fill a node, the best first: its zone, then its region, then the rest. Equally near
 * replicas take turns over the partitions.
 */
export function sourcesFor(ring: Ring, partition: number, node: Claimant): string[] {
  const others = ring.replicas(partition).filter((id) => id !== node.id)
  const byDistance = Map.groupBy(others.sort(), (id) => {
    const source = ring.inForce.flatMap(({ members }) => members).findLast((one) => one.id === id)
    return source?.region !== node.region ? 2 : Number(source.zone !== node.zone)
  })
  return [0, 1, 2].flatMap((distance) => rotate(byDistance.get(distance) ?? [], partition))
}
