import { AnnealError } from '../../core/errors.ts'
import type { Clock, RandomSource, Timers } from '../../core/ports.ts'
import type { HintsElsewhere } from '../../repair/tombstones/remote-hints.ts'
import type { Replication } from '../../ring/ring.ts'
import { partitionOf, tokenOf } from '../../ring/token.ts'
import type { HintStore } from '../../storage/hints/hint-store.ts'
import { makeObjectKey, type ObjectKey } from '../../storage/rows/keys.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { PeerRequests } from '../peers/peer-requests.ts'
import type { FullDisk } from '../peers/wire/frames.ts'
import type { LocalHints } from '../replica/local-hints.ts'
import type { LocalReplica } from '../replica/local-replica.ts'
import { Fallbacks } from './fallbacks.ts'
import type { QuorumContext, QuorumNumbers } from './quorum.ts'

/** What both coordinators stand on. */
export interface CoordinatorContext {
  readonly selfId: string
  readonly region: string
  readonly replication: Replication
  readonly cluster: ClusterState
  readonly peers: PeerRequests
  readonly local: LocalReplica
  /** Null where hinted handoff is turned off; then nobody stands in for anybody. */
  readonly hints: LocalHints | null
  /** What this node keeps for others, also where nothing new is kept any more. */
  readonly hintStore: Pick<HintStore, 'heldFor' | 'places' | 'walkKeys'>
  readonly elsewhere: HintsElsewhere
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  /** Whether this node takes writes of this kind at the moment. */
  readonly accepts: (kind: WriteKind) => boolean
  /** What is left on the disk of this node while it takes no values; null while it does. */
  readonly fullDisk: () => FullDisk | null
}

export function keyOf(bucket: Uint8Array, key: Uint8Array): ObjectKey {
  return makeObjectKey(tokenOf(bucket, key), bucket, key)
}

export function replicasOf(context: CoordinatorContext, key: ObjectKey): readonly string[] {
  const { ring } = context.cluster
  return ring.replicas(partitionOf(key.token, ring.partitions))
}

/** `region`: the one whose replicas make up a local quorum; by default that of this node. */
export function quorumContext(
  context: CoordinatorContext,
  replicas: readonly string[],
  region = context.region
): QuorumContext {
  const { cluster, replication } = context
  return {
    replication,
    replicas,
    regionOf: (replica) => cluster.member(replica)?.region ?? '',
    ownRegion: region
  }
}

/** Those that may stand in for replicas of the key, by the ring. */
export function fallbacksFor(
  context: CoordinatorContext,
  key: ObjectKey,
  isHealthy: (id: string) => boolean
): Fallbacks {
  const { ring } = context.cluster
  const partition = partitionOf(key.token, ring.partitions)
  const replicas = ring.replicas(partition)
  const candidates = ring.preferenceList(partition).filter((id) => !replicas.includes(id) && isHealthy(id))
  return new Fallbacks(candidates, (node, replica) => mayFallbackFor(context, node, replica))
}

/**
 * With regions a node stands in for replicas of its own region only: elsewhere it would count for a quorum of a region that has
 * nothing of the write.
 */
function mayFallbackFor(
  { cluster, replication }: CoordinatorContext,
  node: string,
  replica: string
): boolean {
  return 'n' in replication || cluster.member(node)?.region === cluster.member(replica)?.region
}

/**
 * By replica of a partition: the nodes that keep, or may keep, hints for it and have counted in its place; null where there are
 * none. Another replica that keeps hints has each of these writes in its own row too, and has counted for itself.
 */
export function hintHoldersOf(
  context: CoordinatorContext,
  partition: number
): ReadonlyMap<string, readonly string[]> | null {
  const { selfId, hintStore, peers, cluster } = context
  if (!peers.hasHintHolders && hintStore.places.isEmpty) return null
  const { ring } = cluster
  const replicas = ring.replicas(partition)
  if (replicas.length === ring.memberIds.length) return null
  let found: Map<string, readonly string[]> | null = null
  for (const replica of replicas) {
    const isHolder = hintStore.places.periodOf(replica, partition) !== null
    const known = [...peers.hintHolders(replica, partition), ...(isHolder ? [selfId] : [])]
    const holders = known.filter(
      (id) => !replicas.includes(id) && mayFallbackFor(context, id, replica)
    )
    if (holders.length === 0) continue
    found ??= new Map()
    found.set(replica, holders)
  }
  return found
}

/** Whether the node is in the region of this one. */
export function isNear({ cluster, region }: CoordinatorContext, id: string): boolean {
  return cluster.member(id)?.region === region
}

/** Replicas that cannot be reached, as far as this node knows. */
export function downAmong(
  { peers, selfId }: CoordinatorContext,
  replicas: readonly string[]
): string[] {
  return replicas.filter((id) => id !== selfId && !peers.isUp(id))
}

/** For reads, and what is as harmless: nothing is changed by one that is given up. */
export function notInTime(
  what: 'read' | 'listing',
  numbers: QuorumNumbers,
  timeoutMs: number
): AnnealError {
  return new AnnealError(
    'timeout',
    `only ${numbers.answered} of the ${numbers.needed} replicas that the ${what} needs answered within ${timeoutMs} ms`,
    { ...numbers }
  )
}

/**
 * A node that has just stalled cannot tell a replica that is down from one that it had no time to hear: it says that it is
 * overloaded.
 */
export function shortageCode({
  peers
}: Pick<CoordinatorContext, 'peers'>): 'overloaded' | 'quorum_unavailable' {
  return peers.hasStalled ? 'overloaded' : 'quorum_unavailable'
}

/** Names the replicas that are missing. `behind`: those that refuse reads. */
export function quorumUnavailable(
  context: CoordinatorContext,
  what: 'read' | 'write',
  replicas: readonly string[],
  numbers: QuorumNumbers,
  behind: readonly string[] = []
): AnnealError {
  const down = downAmong(context, replicas)
  const reasons: string[] = []
  if (replicas.length === 0) {
    reasons.push('no node is in a region that `replication.regions` names')
  } else if (numbers.asked < numbers.needed) {
    reasons.push('there are no more nodes: start some, or set `replication` to fewer replicas')
  }
  if (down.length > 0) reasons.push(`down: ${down.join(', ')}`)
  if (behind.length > 0) reasons.push(`still fetching what they have missed: ${behind.join(', ')}`)
  const missing = reasons.length > 0 ? ` (${reasons.join('; ')})` : ''
  return new AnnealError(
    shortageCode(context),
    `the ${what} needs ${numbers.needed} replicas, and ${numbers.answered} of ${numbers.asked} answered${missing}`,
    { ...numbers, down }
  )
}
