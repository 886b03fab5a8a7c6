/** Decides whether the answers of a listing make up the read quorum of a partition. */

import { isMetBy, type Quorum, type ReplicaFilter } from '../../../ring/quorum.ts'
import type { ReplicaGroup } from '../../../ring/replica-groups.ts'
import type { KeysListed } from '../../peers/requests.ts'
import type { ReadFailure } from '../peer-outcome.ts'
import { isInQuorum } from '../quorum.ts'
import { servedAfterLoss } from './local-scan.ts'

/** The nodes that a round of a listing asks for one partition, or for a group of them that are all alike. */
export interface PartitionPlan extends ReplicaGroup {
  readonly replicas: readonly string[]
  readonly quorum: Quorum
  /** The nodes that may hold hints for each replica that counts. */
  readonly holders: ReadonlyMap<string, readonly string[]>
  /** The fallback of each replica that is down. */
  readonly fallbacks: ReadonlyMap<string, string>
}

/** At most one request to each replica. */
export interface ListingPoll {
  /** The holders that had answered when the poll began, or null if none had been asked. */
  readonly heard: ReadonlySet<string> | null
  readonly answers: Map<string, KeysListed | ReadFailure>
  readonly pending: Set<string>
}

/**
 * Whether a poll has the quorum of a partition. `hints` has the answers of the holders. With `isHopeful`, the pending
 * nodes count as if they had answered.
 */
export function isPollMet(
  part: PartitionPlan,
  poll: ListingPoll,
  hints: ReadonlyMap<string, KeysListed | null>,
  isHopeful: boolean
): boolean {
  const { quorum, replicas, holders, fallbacks } = part
  const hasListed = (id: string) =>
    listedBy(poll, id, part) !== null || (isHopeful && poll.pending.has(id))
  const isInformed = informedIn(part, poll)
  if (isMetBy(quorum, (id) => hasListed(id) && isInformed(id))) return true
  const { heard } = poll
  if (heard === null) return false
  // A write that has a second copy is on another replica, or on another holder.
  const [silent, ...others] = new Set([...holders.values()].flat().filter((id) => !heard.has(id)))
  const hasAllOthers =
    silent !== undefined &&
    others.length === 0 &&
    replicas.every((id) => id === silent || hasListed(id))
  if (hasAllOthers && isMetBy(quorum, (id) => id !== silent && hasListed(id))) return true
  // A fallback lacks the writes from before the outage, so it must not overtake a replica, or answer without one.
  if (!replicas.some(hasListed)) return false
  if (!isHopeful && replicas.some((id) => poll.pending.has(id) && isInQuorum(quorum, id)))
    return false
  const isReplaced = (id: string) => {
    const fallback = fallbacks.get(id)
    return fallback !== undefined && heard.has(fallback) && hints.get(fallback) !== null
  }
  return isMetBy(quorum, (id) => (hasListed(id) || isReplaced(id)) && isInformed(id))
}

/** The answers that make up the quorum of a partition. */
export function quorumAnswersOf(part: PartitionPlan, poll: ListingPoll): KeysListed[] {
  const isInformed = informedIn(part, poll)
  const listed = part.replicas.filter((id) => listedBy(poll, id, part) !== null)
  // A replica that waits for hints would only differ from the others.
  const suffices = isMetBy(part.quorum, (id) => listed.includes(id) && isInformed(id))
  const hasLoss = listed.some((id) => mayLackWrites(poll, id, part))
  return (suffices && !hasLoss ? listed.filter(isInformed) : listed).flatMap(
    (id) => listedBy(poll, id, part) ?? []
  )
}

/** Returns a node's answer, or null if the node has not listed the partition. */
export function listedBy(
  { answers }: ListingPoll,
  id: string,
  { partition }: PartitionPlan
): KeysListed | null {
  const answer = answers.get(id)
  return typeof answer === 'object' && (answer.servesAll || answer.served[partition])
    ? answer
    : null
}

function mayLackWrites(poll: ListingPoll, id: string, part: PartitionPlan): boolean {
  return listedBy(poll, id, part)?.served[part.partition] === servedAfterLoss
}

/** Whether the quorum counts a replica that has lost data, although a pending one could take its place. */
export function awaitsIntact(part: PartitionPlan, poll: ListingPoll): boolean {
  const { quorum, replicas } = part
  if (!replicas.some((id) => mayLackWrites(poll, id, part))) return false
  const isIntact = (id: string) =>
    listedBy(poll, id, part) !== null && !mayLackWrites(poll, id, part)
  return !isMetBy(quorum, isIntact) && isMetBy(quorum, (id) => isIntact(id) || poll.pending.has(id))
}

/** Selects the replicas whose holders had all answered before the poll. */
function informedIn({ holders }: PartitionPlan, { heard }: ListingPoll): ReplicaFilter {
  return (id) => holders.get(id)?.every((holder) => heard?.has(holder)) ?? true
}
