import { checkInput, logIfBug } from '../../../core/errors.ts'
import type { Plain } from '../../../core/protobuf.ts'
import type * as schema from '../../../proto/gen/anneal/peer/v1/paxos_pb.ts'
import { checkedBallot } from '../../../storage/versions/acceptance.ts'
import { firstBallot } from '../ballots.ts'
import type { PaxosContext } from '../paxos-context.ts'
import type { Proposer } from '../proposer.ts'
import type { PeerBallots } from './ballot-goals.ts'

type BallotQuestion = Plain<schema.AskBallotsRequest>
type BallotAnswer = Plain<schema.Ballots>

type ExchangeContext = Pick<PaxosContext, 'selfId' | 'log' | 'ballots' | 'cluster' | 'peers'>

const timeoutMs = 3000

/** Exchanges promises and start counters with a peer, so that the promise travels with the rows of a catch-up (rule 7). */
export class BallotExchange {
  readonly #context: ExchangeContext
  readonly #proposer: Proposer
  /** The peers that have told this process which of its starts they know. */
  readonly #heard = new Set<string>()

  constructor(context: ExchangeContext, proposer: Proposer) {
    this.#context = context
    this.#proposer = proposer
  }

  /** Resolves with the peer's state in each partition, or with null if it gives no valid answer. Never rejects. */
  ask(peer: string, partitions: readonly number[]): Promise<PeerBallots[] | null> {
    return this.#ask(peer, partitions).catch((thrown) => {
      logIfBug(this.#context.log, thrown)
      return null
    })
  }

  /** Errors: DecodeError, or the store's failure. */
  async answer({ partitions, promises, startCounters }: BallotQuestion): Promise<BallotAnswer> {
    const { ballots, cluster } = this.#context
    const count = cluster.ring.partitions
    checkInput(
      partitions.length <= count && !partitions.some((partition) => partition >= count),
      'a partition is out of range'
    )
    this.#learn(startCounters)
    for (const [i, partition] of partitions.entries())
      ballots.raisePromise(partition, promises[i] ?? 0)
    await ballots.unsynced
    const states = partitions.map((partition) => {
      const { promise, lowBound, disk } = ballots.rowOf(partition)
      const [isDamaged, isCopy] = [disk === 'damaged', disk === 'copy']
      const isSound = disk === 'sound' || isDamaged
      const votes = ballots.votes(partition)
      return {
        promise,
        lowBound,
        isSound,
        isDamaged,
        isCopy,
        votes,
        proposes: this.#proposer.proposes(partition)
      }
    })
    return { states, startCounters: ballots.starts.all, isInUse: ballots.isInUse }
  }

  async #ask(peer: string, partitions: readonly number[]): Promise<PeerBallots[] | null> {
    const { selfId, ballots, peers } = this.#context
    const request = async (question: BallotQuestion) => {
      const outcome = await peers.ask(peer, 'small', { kind: 'askBallots', ...question }, timeoutMs)
      return outcome.kind === 'ballots' ? outcome : null
    }
    if (!this.#heard.has(peer)) {
      // A new counter of this node could replace the one that shows its disk to be old.
      const startCounters = ballots.starts.all.filter(({ node }) => node !== selfId)
      const answer = await request({ partitions: [], promises: [], startCounters })
      if (answer === null) return null
      this.#learn(answer.startCounters)
      this.#heard.add(peer)
    }
    const promises = partitions.map((partition) => ballots.rowOf(partition).promise)
    await ballots.unsynced
    const answer = await request({ partitions, promises, startCounters: ballots.starts.all })
    if (answer?.states.length !== partitions.length) return null
    const { states, startCounters, isInUse } = answer
    // Errors: DecodeError if a ballot is out of range.
    const isPlausible = states.every(
      ({ promise, lowBound }) =>
        checkedBallot(lowBound) <= Math.max(checkedBallot(promise), firstBallot)
    )
    if (!isPlausible) return null
    this.#learn(startCounters)
    for (const [i, partition] of partitions.entries())
      ballots.raisePromise(partition, states[i]?.promise ?? 0)
    const start = startCounters.find(({ node }) => node === peer)?.start ?? 0
    return states.map((state) => ({ ...state, start, isInUse }))
  }

  #learn(counters: BallotAnswer['startCounters']): void {
    const { ballots, cluster } = this.#context
    const { memberIds } = cluster.ring
    for (const { node, start } of counters)
      if (memberIds.includes(node)) ballots.starts.learn(node, start)
    if (!ballots.starts.hasStarted) ballots.starts.raise()
  }
}
