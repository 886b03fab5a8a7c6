import { AnnealError, type ErrorDetails } from '../../core/errors.ts'
import { amount } from '../../core/wording.ts'
import { HostNames } from '../../ring/membership/host-names.ts'
import { isMetBy, type Quorum, type ReplicaFilter } from '../../ring/quorum.ts'
import { allPartitions, targetOf } from '../../ring/ring.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'
import type { FullDisk } from '../process/disk-watch.ts'
import { describeSpace, whatToDo } from '../process/disk-watch.ts'
import type { CoordinatorContext } from './coordinator-context.ts'
import { type QuorumNumbers, quorumOf, shortfall } from './quorum.ts'

/** Builds the error of a read or a listing whose time has run out. It names the replicas in `silent`. */
export function quorumTimeout(
  what: 'read' | 'listing',
  numbers: QuorumNumbers,
  timeoutMs: number,
  silent: readonly string[]
): AnnealError {
  const why = silent.length > 0 ? ` (no answer from ${silent.join(', ')})` : ''
  const message = `only ${numbers.answered} of the ${amount(numbers.needed, 'replica')} that the ${what} needs answered within ${timeoutMs} ms${why}`
  return new AnnealError('timeout', message, numbers)
}

/**
 * Builds the error of a read that cannot reach its quorum. It names the replicas that are down, and the replicas in
 * `behind`, which refuse reads.
 */
export function quorumUnavailable(
  context: CoordinatorContext,
  what: 'read' | 'write',
  replicas: readonly string[],
  numbers: QuorumNumbers,
  behind: readonly string[] = [],
  fallbackRefusal: string | null = null
): AnnealError {
  const down = replicas.filter((id) => !context.isRunning(id))
  const reasons: string[] = []
  if (replicas.length === 0) {
    reasons.push('no node is in a region that `replication.regions` names')
  } else if (numbers.asked < numbers.needed) {
    reasons.push('there are no more nodes: join some, or use `anneal node replicas`')
  }
  if (down.length > 0) reasons.push(`down: ${down.join(', ')}`)
  if (behind.length > 0) reasons.push(`still catching up: ${behind.join(', ')}`)
  if (fallbackRefusal !== null) reasons.push(fallbackRefusal)
  const why = reasons.length > 0 ? ` (${reasons.join('; ')})` : ''
  const message = `the ${what} needs ${numbers.needed} replicas, and ${numbers.answered} of ${numbers.asked} answered${why}`
  return new AnnealError(unavailableCode(context), message, { ...numbers, down })
}

/**
 * Returns the error code for a missed quorum. Right after a process pause it is `overloaded`, because a peer that seems
 * down may only have gone unheard.
 */
function unavailableCode({ peers }: CoordinatorContext): 'overloaded' | 'quorum_unavailable' {
  return peers.wasPaused ? 'overloaded' : 'quorum_unavailable'
}

interface FailedWrite {
  readonly kind: WriteKind
  readonly replicas: readonly string[]
  readonly quorum: Quorum
  /** Whether the replica or its fallback has stored the write, or still may. */
  readonly counts: ReplicaFilter
  readonly numbers?: QuorumNumbers
  /** The details of a replica's `disk_full` refusal, which is newer than its last heartbeat. */
  readonly diskRefusalOf?: (replica: string) => ErrorDetails | undefined
  /** Why a fallback has not taken the hint for a replica. */
  readonly fallbackRefusal?: string | null
}

/**
 * Explains why a write misses its quorum. The code is `disk_full` if free space alone would let it
 * succeed. The message names the replicas that are full or down, and says what to do.
 */
export function writeUnavailable(context: CoordinatorContext, write: FailedWrite): AnnealError {
  const { replicas, quorum, counts, numbers = shortfall(quorum, counts) } = write
  const full = fullDisks(context, write)
  if (full.size === 0)
    return quorumUnavailable(context, 'write', replicas, numbers, [], write.fallbackRefusal)
  const down = replicas.filter((id) => !context.isRunning(id))
  const disks = [...full].map(([id, disk]) => (disk ? `${id} (${describeSpace(disk)})` : id))
  const known = [...full.values()].filter((disk) => disk !== null)
  const acceptsDeletes = write.kind === 'value' && known.some((disk) => disk.acceptsDeletes)
  const reasons = [`nearly full disks: ${disks.join(', ')}`]
  if (down.length > 0) reasons.push(`down: ${down.join(', ')}`)
  const advice = down.length > 0 ? `bring back ${down.join(', ')}, or ` : ''
  const [fullest] = known.sort((a, b) => a.freeBytes - b.freeBytes)
  const space = fullest && { freeBytes: fullest.freeBytes, minFreeBytes: fullest.minFreeBytes }
  return new AnnealError(
    isMetBy(quorum, (id) => counts(id) || full.has(id)) ? 'disk_full' : unavailableCode(context),
    `the write needs ${numbers.needed} replicas, and ${numbers.answered} of ${numbers.asked} accepted it (${reasons.join('; ')}): ${advice}${whatToDo({ acceptsDeletes })}`,
    { ...numbers, down, full: [...full.keys()], ...space }
  )
}

/** Maps each full replica to its free space, or to null if it has not reported that. */
function fullDisks(
  { peers, selfId, health, isRunning, fullDisk }: CoordinatorContext,
  { replicas, kind, diskRefusalOf }: FailedWrite
): ReadonlyMap<string, FullDisk | null> {
  const full = new Map<string, FullDisk | null>()
  for (const id of replicas) {
    const reported = id === selfId ? fullDisk() : peers.fullDisk(id)
    const isFull = isRunning(id) && !health.accepts(id, kind)
    const refusal = diskRefusalOf?.(id)
    if (isFull || refusal !== undefined) full.set(id, reported ?? spaceIn(refusal ?? {}, kind))
  }
  return full
}

function spaceIn({ freeBytes, minFreeBytes }: ErrorDetails, kind: WriteKind): FullDisk | null {
  if (typeof freeBytes !== 'number' || typeof minFreeBytes !== 'number') return null
  return { freeBytes, minFreeBytes, acceptsDeletes: kind === 'value' }
}

/**
 * Whether the nodes that pass the filter are a majority of the replicas in most partitions. If it asked for all partitions, two dead
 * nodes of a large cluster would make every node look cut off. Where writes need only the local region, the other regions do not count.
 */
export function servesMostPartitions(context: CoordinatorContext, counts: ReplicaFilter): boolean {
  const { ring } = context.cluster
  const spec = context.config.replication.w === 'local_quorum' ? 'local_quorum' : 'quorum'
  const served = allPartitions(ring).filter((partition) =>
    isMetBy(quorumOf(context, spec, partition), counts)
  )
  return served.length >= ring.partitions / 2
}

/** Explains that the cluster has too few members for the default quorums; null if it has enough. */
export function memberShortage(context: CoordinatorContext): string | null {
  const { config, cluster } = context
  if (cluster.id === null) return null
  // Every partition has the same number of replicas.
  const missed = (['r', 'w'] as const)
    .flatMap((name) => quorumOf(context, config.replication[name], 0))
    .find(({ replicas, needed }) => replicas.length < needed)
  if (missed === undefined) return null
  const { replicas, needed } = missed
  const noun = new HostNames(targetOf(cluster.ring).members).isShared ? 'host' : 'member'
  const members = replicas.length === 1 ? `is 1 ${noun}` : `are ${replicas.length} ${noun}s`
  const scope = cluster.generations.hasConsistent ? ' outside the consistent buckets' : ''
  const advice =
    'add nodes with `anneal node join`, or lower `replication.r` and `replication.w`, or the replicas with `anneal node replicas`'
  return `a quorum is ${amount(needed, 'replica')} and there ${members} to hold them, so reads and writes${scope} are refused: ${advice}`
}
