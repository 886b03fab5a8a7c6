/** Finds where two Merkle trees differ: the leaves to compare, and the subtrees that one side plainly lacks. */
import { equalBytes } from '../../core/bytes.ts'
import { leavesPerNode, leavesPerPartition, treeFanOut } from '../../core/limits.ts'
import { sum } from '../../core/lists.ts'
import { checkMessage, digestLengths } from './column-codec.ts'
import type { PartitionSnapshot } from './session-ports.ts'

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
const digestBytes = digestLengths.node
const fanOuts = [treeFanOut, treeFanOut, leavesPerNode] as const

export function parentOf(node: number): number {
  return Math.floor(node / treeFanOut)
}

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

/** Consecutive leaves of one partition, and the number of rows that the sender has in them. */
export interface MissingRange {
  readonly leafFrom: number
  /** The end of the leaves, exclusive. */
  readonly leafTo: number
  readonly rows: number
}

/**
 * A side plainly lacks the rows of a subtree if it has at most this share of them. It is never quite empty, because it
 * gets the writes of clients from the start. The share is low, because the missing rows may be tombstones that it has
 * collected, and a fill would then ship all its other rows again. That cannot be so on a new disk.
 */
export const heldShareMax = { usual: 1 / 8, refilling: 1 / 2 }
/** Fewer rows may just be writes in transit, which a comparison leaves alone. An empty partition is always filled. */
const filledRowsMin = 64
/** A range is not extended beyond this many rows, so that a pass can end soon after its time. */
const rangeRowsMax = 4096
const leavesPerSubtree = leavesPerPartition / treeFanOut

/**
 * Returns the subtrees below a root that the receiver plainly lacks. Both lists are row counts by subtree. The counts are part of
 * the Merkle trees, so a fill needs no other record to continue after it has broken: the subtrees that it has copied are equal,
 * and the later ones are still empty.
 */
export function missingRanges(
  receiver: readonly number[],
  sender: readonly number[],
  shareMax: number
): MissingRange[] {
  const subtrees = receiver.map((held, index) => ({ index, held, rows: sender[index] ?? 0 }))
  const missing = subtrees.filter(({ held, rows }) => held <= rows * shareMax)
  // A fill that has broken leaves its first subtree fuller than the next. That one is compared, so that no row is shipped twice.
  const [first, second] = missing
  if (first !== undefined && first.held > 2 * (second?.held ?? 0)) missing.shift()

  const ranges: MissingRange[] = []
  for (const { index, rows } of missing) {
    const leafFrom = index * leavesPerSubtree
    const leafTo = leafFrom + leavesPerSubtree
    const last = ranges.at(-1)
    if (last?.leafTo === leafFrom && (last.rows < rangeRowsMax || rows < filledRowsMin))
      ranges[ranges.length - 1] = { leafFrom: last.leafFrom, leafTo, rows: last.rows + rows }
    else ranges.push({ leafFrom, leafTo, rows })
  }
  const rowsMin = sum(receiver) === 0 ? 1 : filledRowsMin
  return ranges.filter(({ rows }) => rows >= rowsMin)
}

/** Returns the nodes of level 1 above a range from `missingRanges`. */
export function nodesOf(partition: number, { leafFrom, leafTo }: MissingRange): number[] {
  const first = partition * treeFanOut + leafFrom / leavesPerSubtree
  return Array.from({ length: (leafTo - leafFrom) / leavesPerSubtree }, (_, i) => first + i)
}
