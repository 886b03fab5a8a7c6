import { isVotingMajority } from '../../ring/quorum.ts'
import { type CommandOutcome, outcomeUnknown } from './command.ts'
import type { PaxosContext } from './paxos-context.ts'
import type { Round } from './round-state.ts'
import type { Term } from './term.ts'

const timeoutMs = 1000

/** Answers the commands that a round has left without an answer. Those that it has not proposed get the `failure`. */
export async function answerUnfinished(
  { context, term, key, commands }: Round,
  failure: CommandOutcome
): Promise<void> {
  // A version in a dropped generation counts as absent, so its commands may be applied again unless a client has read it.
  const isDropped = context.cluster.generations.isDropped(key.bucket)
  const hasProposed = commands.some(({ state }) => state === 'proposed')
  const mayTakeEffect = hasProposed && (!isDropped || (await mayHaveSuccessor(context, term)))
  for (const command of commands) {
    if (command.state === 'proposed' && mayTakeEffect) {
      const why = 'no majority of the replicas has confirmed the change'
      command.answer(outcomeUnknown('quorum_unavailable', why))
    } else command.answer(isDropped ? 'declined' : failure)
  }
}

/**
 * Whether a later term may have served commands, and so may have shown a version that this term could not confirm. Resolves with
 * false as soon as a majority reports no higher promise. It asks by `resign`, which names no bucket and so still works after a drop.
 */
function mayHaveSuccessor(context: PaxosContext, term: Term): Promise<boolean> {
  const { selfId, ballots, cluster, peers } = context
  const { partition, ballot } = term
  const { ring } = cluster
  const { promise, resolve } = Promise.withResolvers<boolean>()
  const stillPromised = new Set<string>()
  const promiseOf = async (replica: string) => {
    if (replica === selfId) return ballots.rowOf(partition).promise
    const outcome = await peers.ask(replica, 'small', { kind: 'resign', partition }, timeoutMs)
    return outcome.kind === 'vote' ? outcome.promise : Infinity
  }
  const answers = ring.replicas(partition).map(async (replica) => {
    if ((await promiseOf(replica)) <= ballot) stillPromised.add(replica)
    if (isVotingMajority(ring, partition, (id) => stillPromised.has(id))) resolve(false)
  })
  void Promise.allSettled(answers).then(() => resolve(true))
  return promise
}
