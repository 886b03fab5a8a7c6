/**
 * The one definition of a majority, after `quorum/` of etcd/raft. A `QuorumGroup` is its majority configuration, and a
 * `Quorum` its joint configuration.
 */
import { type Placement, regionIn } from './layout.ts'
import type { Ring } from './ring.ts'

/** Requires `needed` of these replicas. */
interface QuorumGroup {
  readonly replicas: readonly string[]
  readonly needed: number
}

/** A quorum is met when every group is. There is a group for each layout in force, and sometimes for each region. */
export type Quorum = readonly QuorumGroup[]

export type ReplicaFilter = (replica: string) => boolean

export type VoteResult = 'won' | 'lost' | 'pending'

export function majority(count: number): number {
  return Math.floor(count / 2) + 1
}

/** Whether the replicas that pass the filter make up the quorum. */
export function isMetBy(quorum: Quorum, counts: ReplicaFilter): boolean {
  for (const { replicas, needed } of quorum) {
    let counted = 0
    for (const id of replicas) if (counts(id)) counted++
    if (counted < needed) return false
  }
  return true
}

/** A vote is lost if it would fall short even with all replicas whose answers are outstanding. */
export function voteResult(
  quorum: Quorum,
  hasGranted: ReplicaFilter,
  isOutstanding: ReplicaFilter
): VoteResult {
  if (isMetBy(quorum, hasGranted)) return 'won'
  return isMetBy(quorum, (id) => hasGranted(id) || isOutstanding(id)) ? 'pending' : 'lost'
}

/**
 * A majority of these nodes. Dead nodes never count. If the living ones are no majority, all of them together are enough,
 * so that an operator can force a cluster out of a layout that has lost its majority.
 */
export function majorityOf(ids: readonly string[], dead?: ReadonlySet<string>): Quorum {
  const living = ids.filter((id) => !dead?.has(id))
  return [{ replicas: living, needed: Math.min(majority(ids.length), living.length) }]
}

/** A majority of a partition's replicas in one layout, whatever their regions. */
export function layoutMajority(
  { replicas }: Placement,
  partition: number,
  dead?: ReadonlySet<string>
): Quorum {
  return majorityOf(replicas[partition] ?? [], dead)
}

/** A majority of a partition's replicas in each region of one layout. Without regions, it is the `layoutMajority`. */
export function regionalMajorities(
  layout: Placement,
  partition: number,
  dead?: ReadonlySet<string>
): Quorum {
  const regions = Map.groupBy(layout.replicas[partition] ?? [], (id) => regionIn(layout, id))
  return [...regions.values()].flatMap((ids) => majorityOf(ids, dead))
}

/** Every command asks for its quorum several times, and a ring never changes. */
const votingQuorums = new WeakMap<Ring, Quorum[]>()

/** The replicas that may decide about a consistent key: a majority in every layout in force. */
export function votingQuorum(ring: Ring, partition: number): Quorum {
  const byPartition = votingQuorums.getOrInsertComputed(ring, () => [])
  byPartition[partition] ??= ring.inForce.flatMap((layout) =>
    layoutMajority(layout, partition, ring.dead)
  )
  return byPartition[partition]
}

export function isVotingMajority(ring: Ring, partition: number, counts: ReplicaFilter): boolean {
  return isMetBy(votingQuorum(ring, partition), counts)
}

/**
 * The replicas that must have a row before a former replica or the holder of a hint may delete its copy: a majority in each
 * region of every layout in force. The newest layout makes no allowance for dead nodes.
 */
export function handoverQuorum({ inForce, dead }: Ring, partition: number): Quorum {
  return inForce.flatMap((layout, i) =>
    regionalMajorities(layout, partition, i < inForce.length - 1 ? dead : undefined)
  )
}
