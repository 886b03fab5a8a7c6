import { allPartitions } from '../../ring/ring.ts'
import type { MerkleTrees } from '../../storage/merkle/merkle-trees.ts'
import type { TreeKeeper } from '../../storage/merkle/tree-keeper.ts'
import type { TreeReport } from '../api/repair-api.ts'

interface TreesSource {
  readonly trees: MerkleTrees
  readonly keeper: TreeKeeper
  readonly isReplica: (partition: number) => boolean
}

/** Lists the partitions that this node replicates, or in which it has leftover rows. */
export function partitionsHeld({ trees, isReplica }: Omit<TreesSource, 'keeper'>): number[] {
  return allPartitions(trees).filter(
    (partition) => isReplica(partition) || trees.keysIn(partition) > 0
  )
}

/** Describes each tree. With `verify`, recomputes it from the rows first. */
export async function treesReport(
  source: TreesSource,
  verify: boolean
): Promise<readonly TreeReport[]> {
  const { trees, keeper } = source
  const reports: TreeReport[] = []
  for (const partition of partitionsHeld(source)) {
    await keeper.ready(partition)
    const leaves = verify ? await keeper.verify(partition) : []
    reports.push({
      partition,
      keys: trees.keysIn(partition),
      root: trees.root(partition).toHex(),
      ...(verify && { verified: leaves.length === 0 }),
      ...(leaves.length > 0 && { leaves })
    })
  }
  return reports
}
