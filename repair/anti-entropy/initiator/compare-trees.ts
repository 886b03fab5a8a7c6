import { mark } from '../../../core/coverage-marks.ts'
import { treeFanOut } from '../../../core/limits.ts'
import { distinct } from '../../../core/lists.ts'
import { ascending } from '../../../core/order.ts'
import { type OpenResponse, RootStatus } from '../../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { allows } from '../../standings.ts'
import { decodeDeltas, encodeDeltas, encodeRanges } from '../column-codec.ts'
import { checkMessage, rootBytes } from '../messages.ts'
import { encodeOffers, filterOffers } from '../peer-facts.ts'
import { peerIsBehind, peerIsUnfilled } from '../session-outcome.ts'
import type { PartitionSnapshot } from '../session-replica.ts'
import { batches } from '../session-worker.ts'
import {
  childDigests,
  differingChildren,
  partitionOfLeaf,
  type SnapshotTrees,
  settledLeaves
} from '../tree-nodes.ts'
import { chooseStreams, type RowStream } from './choose-streams.ts'
import { inLanes, type SessionContext } from './session-context.ts'

/** The most tree nodes in one request. Their digests take less than 64 KiB. */
const nodesPerRequest = 682

/** The work of one pass. */
interface Differences {
  readonly leaves: readonly number[]
  readonly streams: readonly RowStream[]
}

const noDifferences: Differences = { leaves: [], streams: [] }

/** Takes tree snapshots on both sides and compares them. */
export async function openPartitions(
  context: SessionContext,
  partitions: readonly number[]
): Promise<Differences> {
  const { replica, spec } = context
  const offers = replica.offers(partitions, spec.peer)
  const nowMs = context.clock.now()
  context.openedAtMs = context.clock.monotonic()
  const trees = await context.worker.snapshots(partitions)
  for (const partition of partitions) {
    const [progress, tree] = [context.progressOf(partition), trees.get(partition)]
    if (tree === undefined) progress.end('later', 'the tree of this node is not loaded yet')
    else if (!allows(replica.standingOf(partition), 'compare') && !spec.catchesUp) {
      trees.delete(partition)
      progress.end('later', 'this node is still being filled')
    } else progress.startPass(tree.keys, spec.catchesUp === true)
  }
  if (trees.size === 0) return noDifferences

  const table = { kind: 'table', name: spec.table, partitions: [] } as const
  const value = {
    nowMs: BigInt(Math.floor(nowMs)),
    graceMs: BigInt(replica.graceMs),
    offers: encodeOffers([table, ...filterOffers(offers, (partition) => trees.has(partition))]),
    partitionRanges: encodeRanges([...trees.keys()]),
    roots: [...trees.values()].map((tree) => tree.root.subarray(0, rootBytes)),
    catchesUp: spec.catchesUp === true
  }
  const response = await context.request({ case: 'open', value })
  if (response === null) {
    context.restart(trees.keys())
    return noDifferences
  }
  context.facts.opened(response.value, nowMs)
  const differing = applyStatuses(context, trees, response.value)
  const roots = { trees: differing, level: 0, nodes: [...differing.keys()] } as const
  const nodes = await differingChildren(roots, response.value.childDigests, context.worker)
  const streams = await chooseStreams(context, differing, response.value.rowCounts)
  // What a stream leaves to do in its partition shows in the next pass.
  const streamed = new Set(streams.map(({ progress }) => progress.partition))
  const compared = nodes.filter((node) => !streamed.has(parentOf(node)))
  return { leaves: await descend(context, differing, compared), streams }
}

/** Returns the trees whose roots differ. */
function applyStatuses(context: SessionContext, trees: SnapshotTrees, response: OpenResponse) {
  checkMessage(response.statuses.length === trees.size, 'the response is about other partitions')
  const differing = new Map<number, PartitionSnapshot>()
  for (const [i, tree] of [...trees.values()].entries()) {
    const progress = context.progressOf(tree.partition)
    progress.snapshot = response.snapshot
    progress.expectRows(0)
    switch (response.statuses[i]) {
      case RootStatus.EQUAL:
        progress.phase = 'equal'
        break
      case RootStatus.DIFFERENT:
        differing.set(tree.partition, tree)
        break
      case RootStatus.BUSY:
        progress.end('busy', 'the peer is comparing the partition with another node')
        break
      case RootStatus.UNFILLED:
        mark('an unfilled replica refuses a session')
        progress.end('later', peerIsUnfilled)
        break
      case RootStatus.BEHIND:
        mark('a replica that is behind refuses a session')
        progress.end('later', peerIsBehind)
        break
      default:
        progress.end('later', 'the tree of the peer is not loaded yet')
    }
    if (progress.passes === 1 && progress.phase !== 'over')
      context.counters.keysCompared += tree.keys
  }
  return differing
}

const parentOf = (node: number) => Math.floor(node / treeFanOut)

/**
 * Returns the differing leaves below differing nodes of level 1. Each request carries level 2 and its response carries
 * the leaves, so one round trip descends two levels.
 */
async function descend(context: SessionContext, trees: SnapshotTrees, upper: readonly number[]) {
  const { worker } = context
  const leaves: number[][] = []
  await inLanes(batches(upper, nodesPerRequest), async (nodes) => {
    const ours = await childDigests({ trees, level: 1, nodes }, worker)
    const response = await context.request(
      { case: 'descend', value: { nodeDeltas: encodeDeltas(nodes), childDigests: ours } },
      nodes.map(parentOf)
    )
    if (response === null) return
    const below = { trees, level: 2, nodes: decodeDeltas(response.value.nodeDeltas) } as const
    const parents = new Set(below.nodes.map(parentOf))
    checkMessage([...parents].join() === nodes.join(), 'the response is about other tree nodes')
    const theirs = response.value.childDigests
    const differing = await differingChildren(below, theirs, worker)
    const current = await worker.snapshots(distinct(differing.map(partitionOfLeaf)))
    const settled = settledLeaves(below, theirs, current)
    leaves.push(differing.filter((leaf) => !settled.has(leaf)))
  })
  return leaves.flat().sort(ascending)
}
