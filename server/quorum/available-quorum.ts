/**
 * The quorum `available`. It begins as `quorum`, and settles for fewer replicas once that is out of reach or late. Such an answer
 * is a minority answer: it promises only what `one` does, and its request's `onMinority` is called.
 */

import { badParameter } from '../../core/errors.ts'
import { availableQuorumLevel } from '../../core/feature-level.ts'
import { countWhere } from '../../core/lists.ts'
import type { Quorum, ReplicaFilter } from '../../ring/quorum.ts'
import type { QuorumSpec } from '../../ring/replication.ts'
import type { RequestDeadline } from '../process/request-record.ts'

export const majorityWaitMsMax = 1000

/** How long a step of a request waits for a majority. Half of a short timeout is left for the smaller quorum. */
export function majorityWaitMs({ leftMs }: RequestDeadline): number {
  return Math.min(majorityWaitMsMax, Math.ceil(leftMs / 2))
}

/** Lowers a quorum to the replicas that pass the filter, but never below one replica in each layout. */
export function loweredTo(quorum: Quorum, counts: ReplicaFilter): Quorum {
  return quorum.map(({ replicas, needed }) => ({
    replicas,
    needed: Math.min(needed, Math.max(1, countWhere(replicas, counts)))
  }))
}

/** A node of 0.9.0 would refuse a forwarded write or a bucket's record with this quorum. Errors: `bad_parameter`. */
export function checkQuorumLevel(
  { featureLevel }: { readonly featureLevel: number },
  name: 'r' | 'w',
  spec: QuorumSpec | null | undefined
): void {
  if (spec !== 'available' || featureLevel >= availableQuorumLevel) return
  const message = `${name}=available needs feature level ${availableQuorumLevel}, and the cluster is at ${featureLevel}: upgrade every node to 0.10.0 or later, and remove cluster.maxFeatureLevel`
  throw badParameter(name, message)
}
