import { AnnealError } from '../../core/errors.ts'
import { majority } from '../../ring/bucket-record.ts'
import type { QuorumSpec } from '../../ring/cluster-metadata.ts'
import type { Replication } from '../../ring/ring.ts'
import type { CoordinatorContext } from './coordinator-context.ts'

/** Requires answers from `needed` of these replicas. */
export interface QuorumGroup {
  readonly replicas: readonly string[]
  readonly needed: number
}

/** A quorum is met when every group is. Only `each_quorum` has several groups, one per region. */
export type Quorum = readonly QuorumGroup[]

export interface QuorumNumbers {
  readonly needed: number
  readonly answered: number
  readonly asked: number
}

/** How many replicas took part in a successful request. */
export interface ReplicaCounts {
  readonly asked: number
  readonly answered: number
  /** How many of the answers came from fallbacks. */
  readonly hinted: number
}

export type ReplicaFilter = (replica: string) => boolean

export function replicaCount(replication: Replication): number {
  if ('n' in replication) return replication.n
  let sum = 0
  for (const count of replication.regions.values()) sum += count
  return sum
}

/**
 * Turns a request's `r` or `w` into a quorum over the replicas of one key.
 *
 * Errors: `bad_parameter` for a number outside 1 to N.
 */
export function resolveQuorum(
  { replication, regionOf, region }: CoordinatorContext,
  parameter: 'r' | 'w',
  spec: QuorumSpec,
  replicas: readonly string[],
  localRegion = region
): Quorum {
  const total = replicaCount(replication)
  if (typeof spec === 'number') {
    if (spec >= 1 && spec <= total) return [{ replicas, needed: spec }]
    const message = `${parameter} is ${spec}, and a key has ${total} replicas: give a number from 1 to ${total}`
    throw new AnnealError('bad_parameter', message, { parameter })
  }
  if (spec === 'one') return [{ replicas, needed: 1 }]
  if (spec === 'all') return [{ replicas, needed: total }]
  if (spec === 'quorum' || 'n' in replication) return [{ replicas, needed: majority(total) }]
  const groups = [...replication.regions]
    .filter(([name]) => spec === 'each_quorum' || name === localRegion)
    .map(([name, count]) => ({
      replicas: replicas.filter((replica) => regionOf(replica) === name),
      needed: majority(count)
    }))
  return groups.length > 0 ? groups : [{ replicas, needed: majority(total) }]
}

/** Whether the replicas that pass the filter make up the quorum. */
export function isMetBy(quorum: Quorum, counts: ReplicaFilter): boolean {
  for (const { replicas, needed } of quorum) {
    let count = 0
    for (const replica of replicas) if (counts(replica)) count++
    if (count < needed) return false
  }
  return true
}

/** Returns the numbers of the first group that falls short, for an error message. */
export function shortfall(
  quorum: Quorum,
  answered: ReplicaFilter,
  asked: ReplicaFilter = () => true
): QuorumNumbers {
  const numbers = quorum.map(({ replicas, needed }) => ({
    needed,
    answered: replicas.filter(answered).length,
    asked: replicas.filter(asked).length
  }))
  const [first = { needed: 0, answered: 0, asked: 0 }] = numbers
  return numbers.find((group) => group.answered < group.needed) ?? first
}
