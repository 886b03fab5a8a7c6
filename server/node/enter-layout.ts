import type { FilledPartitions } from '../../repair/membership/filled-partitions.ts'
import type { Watermarks } from '../../repair/tombstones/watermarks.ts'
import { type Layout, layoutsSince } from '../../ring/layout.ts'
import { allPartitions, type Ring } from '../../ring/ring.ts'
import type { Ballots } from '../paxos/ballots.ts'
import type { NodeCore } from './open-core.ts'

interface PartitionRecords {
  readonly watermarks: Watermarks
  readonly filled: FilledPartitions
  readonly ballots: Ballots
}

/**
 * Prepares this node for the ring `next`, before that ring is in force. The node becomes a new replica of every partition
 * that it gains, even of one that it held before.
 */
export function enterLayout(
  core: NodeCore,
  { watermarks, filled, ballots }: PartitionRecords,
  next: Ring,
  layouts: readonly Layout[]
): void {
  const { selfId, cluster, trees, store } = core
  const { ring, metadata } = cluster
  // Cancelling a change does not wait for a joining node. If that node was down, it may learn of the cancellation only
  // when it joins again.
  const [base] = layoutsSince(layouts, 'complete')
  const isKnown = layoutsSince(metadata.layouts, 'complete').some(({ id }) => id === base?.id)
  const isKept = (partition: number) =>
    next.holds(partition, selfId) &&
    (isKnown ? ring.holds(partition, selfId) : ring.replicas(partition).includes(selfId))
  watermarks.endEpoch(isKept)
  for (let i = 0; i < ring.partitions; i++) if (!isKept(i)) ballots.markUnsound(i)
  filled.enter(isKept, metadata.id !== null)
  // A leftover row lacks the writes that this node has since coordinated as a fallback.
  const regainsRows = allPartitions(ring).some(
    (i) => next.holds(i, selfId) && !ring.holds(i, selfId) && trees.keysIn(i) !== 0
  )
  // The members report the incarnations of a node that has left as ended.
  const leaves = !next.memberIds.includes(selfId)
  if ((regainsRows || leaves) && store.dotGenerator.counter > 0) store.dotGenerator.renew()
}
