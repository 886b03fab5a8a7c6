import { isMetBy, type Quorum, type ReplicaFilter } from '../../../ring/quorum.ts'

/**
 * Whether a get or a listing that has its quorum must still wait. A fallback lacks the writes from before the outage, and a
 * replica that has lost data may lack any write, so neither may overtake an answer that is still to come. Otherwise A and B
 * confirm a write, A dies or loses its disk, and C and A or its fallback answer "not found" before B.
 *
 * `isIntact` selects the replicas that have answered themselves, and know of no loss.
 */
export function awaitsBetterAnswer(
  quorum: Quorum,
  isIntact: ReplicaFilter,
  isOutstanding: ReplicaFilter
): boolean {
  return !isMetBy(quorum, isIntact) && quorum.some(({ replicas }) => replicas.some(isOutstanding))
}
