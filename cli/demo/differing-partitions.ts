import type { AnnealClient, TreeStatus } from '../../client/index.ts'

/** Loading or verifying the trees of a large node takes minutes. */
export const treesTimeoutMs = 3_600_000

/** Returns the Merkle trees of all the nodes in one list. */
export async function readTrees(
  nodes: readonly { readonly client: AnnealClient }[],
  signal: AbortSignal
): Promise<TreeStatus[]> {
  return (
    await Promise.all(
      nodes.map(({ client }) => client.trees({ signal, timeoutMs: treesTimeoutMs }))
    )
  ).flat()
}

/** Returns the partitions whose replicas have different trees. */
export function differingPartitions(trees: readonly TreeStatus[]): number[] {
  return [...Map.groupBy(trees, (tree) => tree.partition)]
    .filter(([, replicas]) => new Set(replicas.map(({ root, keys }) => `${root} ${keys}`)).size > 1)
    .map(([partition]) => partition)
}
