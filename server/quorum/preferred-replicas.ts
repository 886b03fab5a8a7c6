import type { CoordinatorContext } from './coordinator-context.ts'

/**
 * Orders the nodes that could coordinate a request for this one, the healthiest first. A node in another region costs slow
 * round trips.
 *
 * Among equal nodes, the requests of one tick go to the same member of a copyset, so that they share one message. The first
 * request keeps the given order, and the owners of the partitions are spread evenly.
 */
export function preferredFirst(
  { cluster, peers, health }: CoordinatorContext,
  nodes: readonly string[]
): string[] {
  // Each term outweighs all later ones together.
  const costOf = (id: string) =>
    4 * health.rankOf(id) + 2 * Number(cluster.isFar(id)) + Number(!peers.hasOpenBatch(id))
  return nodes.toSorted((a, b) => costOf(a) - costOf(b))
}
