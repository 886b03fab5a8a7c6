import { AnnealError, badParameter } from '../../core/errors.ts'
import { sumOf } from '../../core/lists.ts'
import { amount } from '../../core/wording.ts'
import { type Placement, regionIn } from '../../ring/layout.ts'
import { majority, type Quorum, type ReplicaFilter } from '../../ring/quorum.ts'
import { type QuorumSpec, replicaCount, unnamedRegion } from '../../ring/replication.ts'
import { isQuorumSpec } from '../cluster/buckets/bucket-record.ts'
import type { CoordinatorContext } from './coordinator-context.ts'

export type QuorumNumbers = {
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

/** The counts of a result that a listing has brought. */
export const noReplicas: ReplicaCounts = { asked: 0, answered: 0, hinted: 0 }

/**
 * Turns a request's `r` or `w` into a quorum in every layout in force. `replicas` gives the order of the partition's
 * replicas within each group.
 *
 * Errors: `bad_parameter` for a number outside 1 to N.
 */
export function resolveQuorum(
  context: CoordinatorContext,
  parameter: 'r' | 'w',
  spec: QuorumSpec,
  partition: number,
  localRegion?: string
): Quorum {
  if (typeof spec === 'number') {
    const total = replicaCount(context.cluster.ring.replication)
    if (!(spec >= 1 && spec <= total)) {
      const message = `${parameter} is ${spec}, and a key has ${amount(total, 'replica')}: give a number from 1 to ${total}`
      throw badParameter(parameter, message)
    }
  }
  return quorumOf(context, spec, partition, localRegion)
}

/** Like `resolveQuorum`, but a number above N gives a quorum that cannot be met. A membership change can lower N. */
export function quorumOf(
  context: CoordinatorContext,
  spec: QuorumSpec,
  partition: number,
  localRegion = context.regionOf(context.selfId)
): Quorum {
  const { inForce } = context.cluster.ring
  const replicas = context.cluster.ring.replicas(partition)
  const [oldest, next] = inForce
  if (oldest && !next) return groupsOf(oldest, spec, replicas, localRegion)
  return inForce.flatMap((layout, i) => {
    const listed = layout.replicas[partition] ?? []
    const own = replicas.filter((id) => listed.includes(id))
    const groups = groupsOf(layout, spec, own, localRegion)
    if (i === inForce.length - 1) return groups
    // An older layout may have fewer replicas, or have lost so many that only the rest can answer.
    return groups.map((group) => ({
      ...group,
      needed: Math.min(group.needed, group.replicas.length)
    }))
  })
}

/** Returns how many replicas a quorum needs in one layout, over all regions. */
export function quorumSize(layout: Placement, spec: QuorumSpec, localRegion: string): number {
  return sumOf(groupsOf(layout, spec, [], localRegion), ({ needed }) => needed)
}

/** Reads the quorum of a forwarded request. Errors: `bad_parameter`. */
export function parseQuorum(text: string): QuorumSpec {
  const spec = /^\d+$/.test(text) ? Number(text) : text
  if (isQuorumSpec(spec)) return spec
  throw new AnnealError('bad_parameter', `"${text}" is not a quorum`)
}

/** The quorum over the replicas of one layout. In a region that has none of them, `local_quorum` is `quorum`. */
function groupsOf(
  layout: Placement,
  spec: QuorumSpec,
  replicas: readonly string[],
  localRegion: string
): Quorum {
  if (typeof spec === 'number') return [{ replicas, needed: spec }]
  const total = replicaCount(layout.replication)
  if (spec === 'one') return [{ replicas, needed: 1 }]
  // A named quorum never needs more replicas than the layout has, so a single node serves. With regions, that would hide
  // a region that has no nodes.
  const placed = (layout.replication.has(unnamedRegion) && layout.replicas[0]?.length) || total
  const majorityAmong = (count: number) => Math.min(majority(count), placed)
  if (spec === 'all') return [{ replicas, needed: placed }]
  const plain = [{ replicas, needed: majorityAmong(total) }]
  if (spec === 'quorum' || spec === 'available') return plain
  const groups = [...layout.replication]
    .filter(([name]) => spec === 'each_quorum' || name === localRegion)
    .map(([name, count]) => ({
      replicas: replicas.filter((replica) => regionIn(layout, replica) === name),
      needed: majorityAmong(count)
    }))
  return groups.length > 0 ? groups : plain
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

export function isInQuorum(quorum: Quorum, id: string): boolean {
  return quorum.some(({ replicas }) => replicas.includes(id))
}
