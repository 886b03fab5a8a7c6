import { rotateBy } from './ring.ts'

/**
 * Chooses the node that does some work for a region (docs/internals/repair.md#regions). It counts `salt` places through the region's
 * nodes, in the order of their ids, and takes the first from there that is up. Two nodes with the same view therefore
 * choose alike without an election, and a failure moves only the work of the node that has failed.
 *
 * `region` lists the nodes that can do the work, in any order. `salt` is a non-negative integer. A node that fails
 * `isPreferred` is the last choice. Returns undefined if no node is up.
 */
export function counterpart(
  region: readonly string[],
  salt: number,
  isUp: (id: string) => boolean,
  isPreferred: (id: string) => boolean = () => true
): string | undefined {
  const ids = rotateBy(region.toSorted(), salt)
  return ids.find((id) => isUp(id) && isPreferred(id)) ?? ids.find(isUp)
}
