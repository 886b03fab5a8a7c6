import { noBytes } from '../../../core/bytes.ts'
import { mark } from '../../../core/coverage-marks.ts'
import { treeFanOut } from '../../../core/limits.ts'
import { type OpenResponse, RootStatus } from '../../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { allows } from '../../standings.ts'
import { decodeDeltas, encodeDeltas, encodeRanges } from '../column-codec.ts'
import { checkMessage, rootBytes } from '../messages.ts'
import { encodeOffers, filterOffers } from '../peer-facts.ts'
import { peerIsUnfilled } from '../session-outcome.ts'
import type { PartitionSnapshot } from '../session-replica.ts'
import { batches } from '../session-worker.ts'
import {
  childDigests,
  differingChildren,
  partitionOfLeaf,
  type SnapshotTrees,
  settledLeaves
} from '../tree-nodes.ts'
import type { PartitionProgress } from './partition-progress.ts'
import { inLanes, type SessionContext } from './session-context.ts'

/** The most tree nodes in one request. Their digests take 64 KiB. */
const nodesPerRequest = 682

/** The work of one pass. */
interface Differences {
  readonly leaves: readonly number[]
  /** Partitions of which this node holds no rows. */
  readonly pulled: readonly PartitionProgress[]
  /** Partitions of which the peer holds no rows. */
  readonly pushed: readonly PartitionProgress[]
}

const noDifferences: Differences = { leaves: [], pulled: [], pushed: [] }

/** Takes tree snapshots on both sides and compares them. */
export async function openPartitions(
  context: SessionContext,
  partitions: readonly number[]
): Promise<Differences> {
  const { replica, spec } = context
  const offers = replica.offers(partitions, spec.peer)
  const nowMs = context.clock.now()
  context.openedAtMs = context.clock.monotonic()
  const trees = new Map<number, PartitionSnapshot>()
  for (const tree of await context.worker.snapshots(partitions)) {
    if (tree !== null) trees.set(tree.partition, tree)
  }
  for (const partition of partitions) {
    const [progress, tree] = [context.progressOf(partition), trees.get(partition)]
    if (tree === undefined) progress.end('later', 'the tree of this node is not loaded yet')
    else if (!allows(replica.standingOf(partition), 'compare') && !spec.catchesUp) {
      trees.delete(partition)
      progress.end('later', 'this node is still being filled')
    } else progress.startPass(tree.keys, spec.catchesUp === true)
  }
  if (trees.size === 0) return noDifferences

  // A new replica gets the writes of clients from the start, so it is never quite empty.
  const isEmpty = ({ partition, keys }: PartitionSnapshot) =>
    keys === 0 ||
    (replica.standingOf(partition) === 'unfilled' && !context.progressOf(partition).hasHadWholePass)
  const mayStream = (tree: PartitionSnapshot) =>
    !spec.dryRun &&
    context.progressOf(tree.partition).mayStream &&
    (!spec.catchesUp || isEmpty(tree))
  const unstreamed = [...trees.values()].filter((tree) => !mayStream(tree))
  const table = { kind: 'table', name: spec.table, partitions: [] } as const
  const value = {
    nowMs: BigInt(Math.floor(nowMs)),
    graceMs: BigInt(replica.graceMs),
    offers: encodeOffers([table, ...filterOffers(offers, (partition) => trees.has(partition))]),
    partitionRanges: encodeRanges([...trees.keys()]),
    roots: [...trees.values()].map((tree) =>
      isEmpty(tree) && mayStream(tree) ? noBytes : tree.root.subarray(0, rootBytes)
    ),
    catchesUp: spec.catchesUp === true,
    noStreamRanges: encodeRanges(unstreamed.map(({ partition }) => partition))
  }
  const response = await context.request({ case: 'open', value })
  if (response === null) {
    context.restart(trees.keys())
    return noDifferences
  }
  context.facts.opened(response.value, nowMs)
  const { differing, empty, pushed } = applyStatuses(context, trees, response.value, value.roots)
  const pulled = await stillEmpty(context, empty)
  return { leaves: await descend(context, differing, response.value.childDigests), pulled, pushed }
}

function applyStatuses(
  context: SessionContext,
  trees: SnapshotTrees,
  response: OpenResponse,
  roots: readonly Uint8Array[]
) {
  checkMessage(response.statuses.length === trees.size, 'the response is about other partitions')
  const differing = new Map<number, PartitionSnapshot>()
  const empty: PartitionProgress[] = []
  const pushed: PartitionProgress[] = []
  for (const [i, tree] of [...trees.values()].entries()) {
    const progress = context.progressOf(tree.partition)
    progress.snapshot = response.snapshot
    progress.expectRows(0)
    switch (response.statuses[i]) {
      case RootStatus.EQUAL:
        if (roots[i]?.length === 0 && tree.keys > 0) compareInstead(progress)
        else progress.phase = 'equal'
        break
      case RootStatus.DIFFERENT:
        differing.set(tree.partition, tree)
        break
      case RootStatus.INITIATOR_EMPTY:
        progress.expectRows(response.rowCounts[empty.length] ?? 0)
        empty.push(progress)
        break
      case RootStatus.RESPONDER_EMPTY:
        // A stream that began now would ship the tombstones that the peer has collected.
        if (progress.passes === 1 && context.facts.awaitsWatermark(tree.partition)) {
          progress.restart('the watermark of the peer had not arrived')
        } else {
          progress.expectRows(tree.keys)
          pushed.push(progress)
        }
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
        progress.end('later', 'the peer is behind the other replicas')
        break
      default:
        progress.end('later', 'the tree of the peer is not loaded yet')
    }
    if (progress.passes === 1 && progress.phase !== 'over')
      context.counters.keysCompared += tree.keys
  }
  return { differing, empty, pushed }
}

/** Restarts the partitions that clients have filled since the snapshot. A stream would ship their rows a second time. */
async function stillEmpty(context: SessionContext, empty: readonly PartitionProgress[]) {
  if (empty.length === 0) return empty
  const trees = await context.worker.snapshots(empty.map(({ partition }) => partition))
  return empty.filter((progress, i) => {
    if ((trees[i]?.keys ?? 0) < progress.rowsToStream / 2) return true
    compareInstead(progress)
    return false
  })
}

function compareInstead(progress: PartitionProgress): void {
  progress.expectRows(0)
  progress.mayStream = false
  progress.restart('clients wrote to both replicas meanwhile')
}

const parentOf = (node: number) => Math.floor(node / treeFanOut)

/**
 * Returns the differing leaves of trees whose roots differ. `digests` is the responder's level 1. Each request carries
 * level 2 and its response carries the leaves, so one round trip descends two levels.
 */
async function descend(context: SessionContext, trees: SnapshotTrees, digests: Uint8Array) {
  const { worker } = context
  const roots = { trees, level: 0, nodes: [...trees.keys()] } as const
  const requests = batches(await differingChildren(roots, digests, worker), nodesPerRequest)
  const leaves: number[][] = []
  await inLanes(requests, async (nodes) => {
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
    const current = await worker.snapshots([...new Set(differing.map(partitionOfLeaf))])
    const settled = settledLeaves(below, theirs, current)
    leaves.push(differing.filter((leaf) => !settled.has(leaf)))
  })
  return leaves.flat().sort((a, b) => a - b)
}
