import { except } from '../../../core/lists.ts'
import { replicaGroupsOf } from '../../../ring/replica-groups.ts'
import type { BucketType } from '../../../storage/rows/stored-bucket.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { ReadFailure } from '../peer-outcome.ts'
import { mayFallbackCoordinate } from '../sloppy-quorum.ts'

/** By replica: the nodes that may hold hints for it. */
export type HintHolders = ReadonlyMap<string, readonly string[]>

export const noHintHolders: HintHolders = new Map()

/**
 * Maps each replica of a partition to the nodes that may hold hints for it. Reads and
 * listings ask these nodes first (docs/internals/repair.md#hinted-handoff).
 *
 * Another replica counts as a holder if it has reported hints. Otherwise this could happen: A and a fallback confirm a
 * write, the fallback dies, and B and C return and answer "not found". Without fallbacks, a write quorum of replicas
 * has every write.
 */
export function hintHoldersOf(context: CoordinatorContext, partition: number): HintHolders {
  const { selfId, hintStore, peers, cluster, regionOf } = context
  const replicas = cluster.ring.replicas(partition)
  if (replicas.length === cluster.ring.memberIds.length) return noHintHolders
  const found = new Map<string, readonly string[]>()
  for (const replica of replicas) {
    const nodes = peers.hintHolders(replica, partition)
    if (hintStore.places.periodOf(replica, partition) !== null) nodes.push(selfId)
    const holders = nodes.filter((id) => id !== replica && regionOf(id) === regionOf(replica))
    if (holders.length > 0) found.set(replica, holders)
  }
  return found
}

/** Whether `hintHoldersOf` is empty for every partition. False means that one must ask for each. */
export function hasNoHintHolders({ cluster, hintStore, peers }: CoordinatorContext): boolean {
  const { ring } = cluster
  const isEverywhere = replicaGroupsOf(ring).groups.every(
    ({ partition }) => ring.replicas(partition).length === ring.memberIds.length
  )
  return isEverywhere || (hintStore.places.isEmpty && !peers.mayHaveHintHolders)
}

/**
 * Whether a node that is no replica may hold a write of the partition, in a bucket of this type. The hints of a fallback that is
 * down are unknown, unless they all come from the running processes of the replicas. The reports of those replicas then tell.
 * An earlier process does not count, because it may have lost its disk before it reported a hint.
 */
export function mayHaveHints(
  context: Pick<CoordinatorContext, 'selfId' | 'cluster' | 'peers' | 'watermarks'>,
  partition: number,
  type: BucketType
): boolean {
  const { selfId, cluster, peers, watermarks } = context
  const { ring } = cluster
  const replicas = ring.replicas(partition)
  const listed = ring.isLarge ? ring.preferenceList(partition) : ring.memberIds
  const isFallback = (id: string) => id !== selfId && !replicas.includes(id)
  const down = listed.filter((id) => isFallback(id) && !peers.isUp(id))
  const others = except(replicas, selfId)
  const mayBeOutOfReach = mayFallbackCoordinate(ring, type)
    ? down.length > 0
    : watermarks.reports.hasHintsIn(partition) ||
      !down.every((id) => peers.hadNoHints(id, partition, others))
  if (mayBeOutOfReach) return true
  // A node announces its first hint, so an old report will do, also from one that waits to join or has left.
  return replicas.some((id) => peers.reportedHintHolders(id, partition).some(isFallback))
}

/**
 * Whether a request may go on without the hints of a holder that failed this way. A holder that
 * just went down is out of reach for the next request too. Any other failure may hide a write.
 */
export function maySkipHolder(failure: ReadFailure | 'damaged'): boolean {
  return failure === 'unreachable' || failure === 'not_ready'
}

const holderPatienceMs = 200
const slowHolderPatienceMs = 10

/** How long a request with `leftMs` left waits for a holder before it asks other nodes. */
export function patienceMsFor(
  { health, peers }: CoordinatorContext,
  holder: string,
  leftMs: number
): number {
  const usualMs = holderPatienceMs + peers.roundTripTo(holder).boundMs
  return Math.min(health.isWithinReach(holder) ? usualMs : slowHolderPatienceMs, leftMs / 4)
}
