import type { Claimant } from './claimant.ts'
import { layFounders } from './founders.ts'
import { PartitionLayout } from './partition-layout.ts'

/**
 * Returns the owner of each partition in the founding ring, or nothing if there are no founders. `founders` is sorted by
 * id. See docs/decisions/0001-ring-claim.md.
 */
export function claimPartitions(
  founders: readonly Claimant[],
  partitions: number
): readonly string[] {
  if (founders.length === 0) return []
  const layout = new PartitionLayout(founders, partitions)
  layFounders(layout, [...founders.keys()])
  return Array.from(layout.owners, (owner) => founders[owner]?.id ?? '')
}
