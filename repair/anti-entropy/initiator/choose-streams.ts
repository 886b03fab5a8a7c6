import { leavesPerPartition, treeFanOut } from '../../../core/limits.ts'
import { sum } from '../../../core/lists.ts'
import { leafRangesOf } from '../../../storage/merkle/leaf-ranges.ts'
import { allows } from '../../standings.ts'
import { split } from '../column-codec.ts'
import type { PartitionSnapshot } from '../session-replica.ts'
import type { SnapshotTrees } from '../tree-nodes.ts'
import type { PartitionProgress } from './partition-progress.ts'
import type { SessionContext } from './session-context.ts'

/** Consecutive leaves whose rows one side plainly lacks. They are copied without a comparison. */
export interface RowStream {
  readonly progress: PartitionProgress
  /** Whether the peer sends the rows. */
  readonly isPull: boolean
  readonly leafFrom: number
  /** The end of the leaves, exclusive. */
  readonly leafTo: number
  /** The number of rows that the sender has in these leaves. */
  readonly rows: number
}

/**
 * A side plainly lacks the rows of a subtree if it has at most this share of them. It is never quite empty, because it
 * gets the writes of clients from the start. The share is low, because the missing rows may be tombstones that it has
 * collected, and a stream would then ship all its other rows again. That cannot be so on a new disk.
 */
const heldShareMax = { usual: 1 / 8, refilling: 1 / 2 }
/** Fewer rows may just be writes in transit, which a comparison leaves alone. An empty partition is always streamed. */
const streamedRowsMin = 64
const leavesPerSubtree = leavesPerPartition / treeFanOut

/**
 * Chooses the streams of a pass by the row counts of the subtrees below each differing root. The counts are part of the
 * Merkle trees, so a fill needs no other record to continue after a restart of either side: the subtrees that it has
 * copied are equal, and the others are still empty.
 *
 * `rowCounts` are the peer's. The streams are in the order of the session's partitions. Errors: DecodeError.
 */
export async function chooseStreams(
  context: SessionContext,
  trees: SnapshotTrees,
  rowCounts: readonly number[]
): Promise<RowStream[]> {
  const parts = split(rowCounts, Array(trees.size).fill(treeFanOut))
  const counts = new Map(trees.keys().map((partition, i) => [partition, parts[i]]))
  const streamsIn = (tree?: PartitionSnapshot) =>
    tree ? streamsOf(context, tree, counts.get(tree.partition) ?? []) : []
  const chosen = context.spec.partitions.filter((one) => streamsIn(trees.get(one)).length > 0)
  if (chosen.length === 0) return []
  // Clients may have written to both sides since this node took its snapshots.
  const streams = [...(await context.worker.snapshots(chosen)).values()].flatMap(streamsIn)
  for (const { progress, isPull, rows } of streams) {
    // A stream that began now would ship the tombstones that the peer has collected.
    if (!isPull && progress.passes === 1 && context.facts.awaitsWatermark(progress.partition)) {
      progress.restart('the watermark of the peer had not arrived')
    } else progress.expectRows(progress.rowsToStream + rows)
  }
  return streams
}

function streamsOf(context: SessionContext, tree: PartitionSnapshot, theirs: readonly number[]) {
  const { replica, spec } = context
  const progress = context.progressOf(tree.partition)
  if (spec.dryRun || replica.isForVotes || !progress.mayStream) return []
  const ours = tree.subtreeRows
  const isRefilling = !allows(replica.standingOf(tree.partition), 'serve')
  const pulls = missingRanges(ours, theirs, heldShareMax[isRefilling ? 'refilling' : 'usual'])
  const isPull = pulls.length > 0 || spec.catchesUp === true
  const ranges = isPull ? pulls : missingRanges(theirs, ours, heldShareMax.usual)
  return ranges.map((range): RowStream => ({ ...range, progress, isPull }))
}

/** Joins the subtrees that the receiver plainly lacks. Both lists are row counts by subtree. */
function missingRanges(receiver: readonly number[], sender: readonly number[], shareMax: number) {
  const missing = receiver.flatMap((rows, i) => (rows <= (sender[i] ?? 0) * shareMax ? i : []))
  const rowsMin = sum(receiver) === 0 ? 1 : streamedRowsMin
  return leafRangesOf(missing, 0)
    .map(({ first, end }) => ({
      leafFrom: first * leavesPerSubtree,
      leafTo: end * leavesPerSubtree,
      rows: sum(sender.slice(first, end))
    }))
    .filter(({ rows }) => rows >= rowsMin)
}
