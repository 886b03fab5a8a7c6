/** Decides whether the answers of a listing make up the read quorum of a partition. */

import { isMetBy, type Quorum, type ReplicaFilter } from '../../../ring/quorum.ts'
import type { ReplicaGroup } from '../../../ring/replica-groups.ts'
import type { ReadFailure } from '../peer-outcome.ts'
import { awaitsBetterAnswer } from '../read/read-wait.ts'
import type { ListedRows } from './listed-row.ts'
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
  /** The holders that could still answer when the poll began. */
  readonly awaited: ReadonlySet<string>
  readonly answers: Map<string, ListedRows | ReadFailure>
  readonly pending: Set<string>
}

/**
 * Says whether a poll has the quorum of a partition and may use it, must wait for its pending nodes, or is of no use. `hints`
 * has the answers of the holders.
 */
export function judgePoll(
  part: PartitionPlan,
  poll: ListingPoll,
  hints: ReadonlyMap<string, ListedRows | null>
): 'met' | 'waiting' | 'lost' {
  const hasListed = (id: string) => listedBy(poll, id, part) !== null
  if (isMetWith(hasListed, part, poll, hints) && !mustWait(hasListed, part, poll)) return 'met'
  const mayList = (id: string) => hasListed(id) || poll.pending.has(id)
  const isPending = part.replicas.some((id) => poll.pending.has(id))
  return isPending && isMetWith(mayList, part, poll, hints) ? 'waiting' : 'lost'
}

/** Whether the poll has the quorum if these replicas have listed the partition. */
function isMetWith(
  hasListed: ReplicaFilter,
  part: PartitionPlan,
  poll: ListingPoll,
  hints: ReadonlyMap<string, ListedRows | null>
): boolean {
  const { quorum, replicas, fallbacks } = part
  const silent = coveredHolder(hasListed, part, poll)
  if (silent !== null && isMetBy(quorum, (id) => id !== silent && hasListed(id))) return true
  const isInformed = informedIn(part, poll)
  const isReplaced = (id: string) => {
    const fallback = fallbacks.get(id)
    return (
      fallback !== undefined && poll.heard?.has(fallback) === true && hints.get(fallback) !== null
    )
  }
  // Fallbacks alone cannot say that a key is missing.
  return (
    replicas.some(hasListed) &&
    isMetBy(quorum, (id) => (hasListed(id) || isReplaced(id)) && isInformed(id))
  )
}

/** A replica is outstanding until it has answered, and also until the hints for it have been read. */
function mustWait(hasListed: ReplicaFilter, part: PartitionPlan, poll: ListingPoll): boolean {
  const { quorum, holders, fallbacks } = part
  const isInformed = informedIn(part, poll)
  const isCovered = coveredHolder(hasListed, part, poll) !== null
  const isIntact = (id: string) =>
    hasListed(id) && (isCovered || isInformed(id)) && !mayLackWrites(poll, id, part)
  const isAwaited = (node?: string) => node !== undefined && poll.awaited.has(node)
  const awaitsHints = (id: string) => !isCovered && holders.get(id)?.some(isAwaited) === true
  return awaitsBetterAnswer(
    quorum,
    isIntact,
    (id) => poll.pending.has(id) || isAwaited(fallbacks.get(id)) || awaitsHints(id)
  )
}

/**
 * Returns the only holder that has not answered, if all other replicas have. A write that has a second copy is then on
 * another replica, or on another holder.
 */
function coveredHolder(
  hasListed: ReplicaFilter,
  { replicas, holders }: PartitionPlan,
  { heard }: ListingPoll
): string | null {
  if (heard === null) return null
  const [silent, ...others] = new Set([...holders.values()].flat().filter((id) => !heard.has(id)))
  if (silent === undefined || others.length > 0) return null
  return replicas.every((id) => id === silent || hasListed(id)) ? silent : null
}

/** The answers that make up the quorum of a partition. */
export function quorumAnswersOf(part: PartitionPlan, poll: ListingPoll): ListedRows[] {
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
): ListedRows | null {
  const answer = answers.get(id)
  return typeof answer === 'object' && (answer.servesAll || answer.served[partition])
    ? answer
    : null
}

function mayLackWrites(poll: ListingPoll, id: string, part: PartitionPlan): boolean {
  return listedBy(poll, id, part)?.served[part.partition] === servedAfterLoss
}

/** Selects the replicas whose holders had all answered before the poll. */
function informedIn({ holders }: PartitionPlan, { heard }: ListingPoll): ReplicaFilter {
  return (id) => holders.get(id)?.every((holder) => heard?.has(holder)) ?? true
}
