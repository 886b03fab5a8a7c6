import { equalBytes } from '../../core/bytes.ts'
import { leavesPerNode, leavesPerPartition, treeFanOut } from '../../core/limits.ts'
import { checkMessage } from './messages.ts'
import type { PartitionSnapshot } from './session-replica.ts'

/** Tree snapshots by partition. */
export type SnapshotTrees = ReadonlyMap<number, PartitionSnapshot>

/** Inner nodes of one level, numbered across partitions as anti_entropy.proto describes. Level 0 holds the roots. */
interface TreeLevel {
  readonly trees: SnapshotTrees
  readonly level: 0 | 1 | 2
  readonly nodes: readonly number[]
}

interface Pacing {
  giveWay(): Promise<void>
}

/** A collision costs only another pass, because the roots are compared again. */
const digestBytes = 5
const fanOuts = [treeFanOut, treeFanOut, leavesPerNode] as const

export function partitionOfLeaf(leaf: number): number {
  return Math.floor(leaf / leavesPerPartition)
}

/** Returns the truncated digests of the children of the nodes. Errors: DecodeError for a node outside the trees. */
export async function childDigests({ trees, level, nodes }: TreeLevel, pacing: Pacing) {
  const fanOut = fanOuts[level]
  const nodesPerTree = treeFanOut ** level
  const digests = Buffer.allocUnsafe(nodes.length * fanOut * digestBytes)
  for (const [i, node] of nodes.entries()) {
    const tree = trees.get(Math.floor(node / nodesPerTree))
    checkMessage(tree !== undefined, 'a tree node is in no open partition')
    for (let child = 0; child < fanOut; child++) {
      const digest = tree.node(level + 1, (node % nodesPerTree) * fanOut + child)
      digests.set(digest.subarray(0, digestBytes), (i * fanOut + child) * digestBytes)
    }
    await pacing.giveWay()
  }
  return digests
}

/** Returns the differing children of nodes that differ, given the peer's `childDigests`. Errors: DecodeError. */
export async function differingChildren(parents: TreeLevel, theirs: Uint8Array, pacing: Pacing) {
  const fanOut = fanOuts[parents.level]
  const ours = await childDigests(parents, pacing)
  checkMessage(theirs.length === ours.length, 'the number of digests is wrong')
  const found: number[] = []
  for (const [i, node] of parents.nodes.entries()) {
    const children = Array.from({ length: fanOut }, (_, child) => node * fanOut + child)
    const differing = children.filter((_, child) => {
      const at = (i * fanOut + child) * digestBytes
      return ours.compare(theirs, at, at + digestBytes, at, at + digestBytes) !== 0
    })
    // If truncation hides the difference, any child may hold it.
    found.push(...(differing.length > 0 ? differing : children))
    await pacing.giveWay()
  }
  return found
}

/**
 * Returns the leaves that have changed here since the snapshot, and now match the peer's `childDigests`. A write that
 * falls between the snapshots of the two sides has this effect. Listing its leaf would find nothing, at a cost that
 * grows with the number of rows.
 */
export function settledLeaves(
  { trees, nodes }: TreeLevel & { readonly level: 2 },
  theirs: Uint8Array,
  current: SnapshotTrees
): Set<number> {
  const settled = new Set<number>()
  for (const [i, node] of nodes.entries()) {
    const partition = partitionOfLeaf(node * leavesPerNode)
    const [before, now] = [trees.get(partition), current.get(partition)]
    if (!before || !now) continue
    for (let child = 0; child < leavesPerNode; child++) {
      const leaf = node * leavesPerNode + child
      const digest = now.node(3, leaf % leavesPerPartition)
      if (equalBytes(digest, before.node(3, leaf % leavesPerPartition))) continue
      const at = (i * leavesPerNode + child) * digestBytes
      const peers = theirs.subarray(at, at + digestBytes)
      if (equalBytes(digest.subarray(0, digestBytes), peers)) settled.add(leaf)
    }
  }
  return settled
}
