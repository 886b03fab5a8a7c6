import { isVotingMajority } from '../../ring/quorum.ts'
import type { PaxosContext } from './paxos-context.ts'
import type { Term } from './term.ts'

const timeoutMs = 1000

/**
 * Whether a later term may have served commands, and so may have shown a version that this term could not confirm. Resolves with
 * false as soon as a majority reports no higher promise. It asks by `resign`, which names no bucket and so still works after a drop.
 */
export function mayHaveSuccessor(context: PaxosContext, term: Term): Promise<boolean> {
  const { selfId, ballots, cluster, peers } = context
  const { partition, ballot } = term
  const { ring } = cluster
  const { promise, resolve } = Promise.withResolvers<boolean>()
  const loyal = new Set<string>()
  const promiseOf = async (replica: string) => {
    if (replica === selfId) return ballots.rowOf(partition).promise
    const outcome = await peers.ask(replica, 'small', { kind: 'resign', partition }, timeoutMs)
    return outcome.kind === 'vote' ? outcome.promise : Number.POSITIVE_INFINITY
  }
  const answers = ring.replicas(partition).map(async (replica) => {
    if ((await promiseOf(replica)) <= ballot) loyal.add(replica)
    if (isVotingMajority(ring, partition, (id) => loyal.has(id))) resolve(false)
  })
  void Promise.allSettled(answers).then(() => resolve(true))
  return promise
}
