import type { HintStore } from '../../storage/hints/hint-store.ts'
import type { MerkleTrees } from '../../storage/merkle/merkle-trees.ts'
import type { Incarnation } from '../../storage/versions/version-vector.ts'
import type { HintedDots } from './remote-hints.ts'
import type { WatermarksOptions } from './watermarks-options.ts'

interface UndeliveredSources extends Pick<WatermarksOptions, 'isRingUnknown' | 'isChanging'> {
  readonly hints: Pick<HintStore, 'ownDotsByPartition'>
  readonly trees: Pick<MerkleTrees, 'partitions' | 'keysIn'>
  readonly isReplica: (partition: number) => boolean
}

/**
 * Returns the least counters of the incarnations that this node has yet to deliver to a replica, or null if it cannot
 * tell. A report must stay below them.
 *
 * The leftover rows of a former replica count like hints of unknown counters. Otherwise a watermark could pass such a row
 * before it is handed over, and the replicas would quarantine it.
 */
export function undeliveredDots(
  { hints, trees, isReplica, isRingUnknown, isChanging }: UndeliveredSources,
  incarnations: ReadonlySet<Incarnation>
): HintedDots | null {
  // Members that this node has forgotten may hold hints with its writes.
  if (isRingUnknown()) return null
  const hinted = hints.ownDotsByPartition(incarnations)
  // During a membership change, the watermarks do not rise anyway.
  if (hinted === null || isChanging()) return hinted
  const undelivered = new Map(hinted)
  for (let partition = 0; partition < trees.partitions; partition++) {
    if (trees.keysIn(partition) === 0 || isReplica(partition)) continue
    undelivered.set(partition, new Map(incarnations.values().map((id) => [id, 1])))
  }
  return undelivered
}
