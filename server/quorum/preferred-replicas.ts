import type { CoordinatorContext } from './coordinator-context.ts'

/**
 * Orders the nodes that could coordinate a request for this one, the best first. A node in another region costs slow round
 * trips, and a stopping node may drop the request.
 *
 * Among equal nodes, the requests of one tick go to the same member of a copyset, so that they share one message. The first
 * request keeps the given order, and the owners of the partitions are spread evenly.
 */
export function preferredFirst(
  { cluster, peers, slowPeers }: CoordinatorContext,
  nodes: readonly string[]
): string[] {
  // Each term outweighs all later ones together.
  const costOf = (id: string) =>
    8 * Number(slowPeers.has(id)) +
    4 * Number(peers.isStopping(id)) +
    2 * Number(cluster.isFar(id)) +
    Number(!peers.hasOpenBatch(id))
  return nodes.toSorted((a, b) => costOf(a) - costOf(b))
}
