import { toHex } from '../../core/bytes.ts'

export interface TreesSource {
  /** The partitions that this node replicates, in order. */
  readonly partitions: readonly number[]
  ready(partition: number): Promise<void>
  keysIn(partition: number): number
  root(partition: number): Uint8Array
  /** See `TreeKeeper.verify`. */
  verify(partition: number): Promise<readonly number[]>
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
    const found = leaves === null ? {} : { verified: leaves.length === 0 }
    const differing = leaves === null || leaves.length === 0 ? {} : { leaves }
    const keys = source.keysIn(partition)
    reports.push({ partition, keys, root: toHex(source.root(partition)), ...found, ...differing })
  }
  return reports
}
