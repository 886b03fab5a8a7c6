import { cheapestFirst } from '../../core/lists.ts'
import type { CoordinatorContext } from './coordinator-context.ts'

/**
 * Orders the nodes that could coordinate a request for this one, the healthiest first. A node in another region costs slow
 * round trips. Within a region, a node that is catching up comes last.
 *
 * Among equal nodes, the requests of one tick go to the same member of a copyset, so that they share one message. The first
 * request keeps the given order, and the owners of the partitions are spread evenly.
 */
export function preferredFirst(context: CoordinatorContext, nodes: readonly string[]): string[] {
  const costOf = (id: string) =>
    4 * distanceTo(context, id) +
    2 * Number(context.health.isCatchingUp(id)) +
    Number(!context.peers.hasOpenBatch(id))
  return cheapestFirst(nodes, costOf)
}

/** The health of a node outweighs its region. */
function distanceTo({ cluster, health }: CoordinatorContext, id: string): number {
  return 2 * health.rankOf(id) + Number(cluster.isFar(id))
}
