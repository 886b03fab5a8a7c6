import { toHex } from '../../core/bytes.ts'
import type { MerkleTrees } from './merkle-trees.ts'
import type { TreeKeeper } from './tree-keeper.ts'

export interface TreesSource {
  /** The partitions that this node replicates, in order. */
  readonly partitions: readonly number[]
  ready(partition: number): Promise<void>
  keysIn(partition: number): number
  root(partition: number): Uint8Array
  /** See `TreeKeeper.verify`. */
  verify(partition: number): Promise<readonly number[]>
}

/** The trees of the partitions that this node replicates, or in which it has leftover rows. */
export function treesSourceOf(
  trees: MerkleTrees,
  keeper: TreeKeeper,
  isReplica: (partition: number) => boolean
): TreesSource {
  return {
    get partitions() {
      const all = Array.from({ length: trees.partitions }, (_, partition) => partition)
      return all.filter((partition) => isReplica(partition) || trees.keysIn(partition) > 0)
    },
    ready: (partition) => keeper.ready(partition),
    keysIn: (partition) => trees.keysIn(partition),
    root: (partition) => trees.root(partition),
    verify: (partition) => keeper.verify(partition)
  }
}

export interface TreeReport {
  readonly partition: number
  readonly keys: number
  readonly root: string
  /** Present only with `verify`. */
  readonly verified?: boolean
  /** The faulty leaves, if any. */
  readonly leaves?: readonly number[]
}

/** Describes each tree. With `verify`, recomputes it from the rows first. */
export async function treesReport(
  source: TreesSource,
  verify: boolean
): Promise<readonly TreeReport[]> {
  const reports: TreeReport[] = []
  for (const partition of source.partitions) {
    await source.ready(partition)
    const leaves = verify ? await source.verify(partition) : null
    const report = {
      partition,
      keys: source.keysIn(partition),
      root: toHex(source.root(partition))
    }
    if (leaves === null) reports.push(report)
    else if (leaves.length === 0) reports.push({ ...report, verified: true })
    else reports.push({ ...report, verified: false, leaves })
  }
  return reports
}
