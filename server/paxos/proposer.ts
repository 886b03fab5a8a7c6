import { backoffMs } from '../../core/backoff.ts'
import type { Trace } from '../../core/trace.ts'
import { isVotingMajority } from '../../ring/quorum.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Terms } from './catch-up/partition-catch-up.ts'
import { type Command, type CommandOutcome, outcomeUnknown } from './command.ts'
import { gatherVotes } from './gather-votes.ts'
import type { PaxosContext } from './paxos-context.ts'
import { Round, type Submission } from './round.ts'
import { commandsPerRoundMax, Term } from './term.ts'

/** The commands of one key that wait for their round. */
interface KeyQueue {
  readonly key: ObjectKey
  readonly waiting: Submission[]
  /** Resolves when no round of the key is in flight. Null while the term is being prepared. */
  served: Promise<void> | null
}

/** The latest term of this node in a partition, and its work. */
interface Office {
  readonly term: Term
  /** By the id of the key. */
  readonly queues: Map<string, KeyQueue>
  /** The number of terms in a row that were lost before they began. */
  failures: number
  /** The next term does not begin before this monotonic time, so that rivals do not keep displacing each other. */
  nextTermMs: number
}

/** How long a new proposer waits for the rounds of the acting one. */
const resignMs = 1000
const prepareMs = 2000
const rivalry = { minMs: 50, maxMs: 500 }

/** Proposes the commands that are routed to this node. It takes partitions over, and runs one round at a time for each key. */
export class Proposer implements Terms {
  /** Since the node started. */
  readonly counters = { takeovers: 0, rounds: 0, commands: 0 }
  readonly #context: PaxosContext
  readonly #offices = new Map<number, Office>()

  constructor(context: PaxosContext) {
    this.#context = context
  }

  /** Whether this node knows the cluster's time, votes in the partition, and reaches a majority of its replicas. */
  mayPropose(partition: number): boolean {
    const { selfId, ballots, cluster, isUp } = this.#context
    const { ring } = cluster
    return (
      this.#context.clock.isAgreed &&
      ballots.votes(partition) &&
      ring.replicas(partition).includes(selfId) &&
      isVotingMajority(ring, partition, isUp)
    )
  }

  /** Whether this node has a term that takes commands, or is preparing one. */
  proposes(partition: number): boolean {
    const term = this.#offices.get(partition)?.term
    return term !== undefined && term.state !== 'resigning' && term.lasts()
  }

  activeIn(partition: number): Term | null {
    const term = this.#offices.get(partition)?.term
    return term?.state === 'active' && term.lasts() ? term : null
  }

  lead(partition: number): void {
    this.#officeIn(partition)
  }

  /** Resolves with the outcome of the command, by `deadlineMs` of the monotonic clock. */
  submit(
    key: ObjectKey,
    { change, argument }: Command,
    deadlineMs: number,
    trace?: Trace
  ): Promise<CommandOutcome> {
    const { clock, timers, partitionOf } = this.#context
    const office = this.#officeIn(partitionOf(key))
    if (office === null) return Promise.resolve('declined')
    const { promise, resolve } = Promise.withResolvers<CommandOutcome>()
    const answer = (outcome: CommandOutcome) => {
      if (submission.state === 'answered') return
      submission.state = 'answered'
      timers.clear(timer)
      resolve(outcome)
    }
    const submission: Submission = { change, argument, deadlineMs, state: 'waiting', answer, trace }
    const timer = timers.set(
      () => {
        const why = 'no majority of the replicas has confirmed the change in time'
        answer(submission.state === 'proposed' ? outcomeUnknown('timeout', why) : 'declined')
      },
      Math.max(0, Math.ceil(deadlineMs - clock.monotonic()))
    )
    const queue = office.queues.get(key.id) ?? { key, waiting: [], served: null }
    office.queues.set(key.id, queue)
    queue.waiting.push(submission)
    if (office.term.state === 'active') queue.served ??= this.#serve(office, queue)
    return promise
  }

  /** Gives the partition up for another proposer. Resolves when no round is in flight, so that no outcome becomes unknown. */
  async resign(partition: number): Promise<void> {
    const office = this.#offices.get(partition)
    if (office === undefined) return
    if (this.proposes(partition)) {
      office.term.state = office.term.state === 'active' ? 'resigning' : 'ended'
      this.#backOff(office)
    }
    await roundsOf(office)
  }

  /** Returns the office with a term that takes commands. Begins one if necessary, and returns null if it may not. */
  #officeIn(partition: number): Office | null {
    const former = this.#offices.get(partition)
    if (former?.term.state === 'active' && former.term.isSpent) former.term.state = 'resigning'
    if (former !== undefined && this.proposes(partition)) return former
    if (!this.mayPropose(partition) || this.#context.clock.monotonic() < (former?.nextTermMs ?? 0))
      return null
    const term = new Term(this.#context, partition)
    const office = { term, queues: new Map(), failures: former?.failures ?? 0, nextTermMs: 0 }
    this.#offices.set(partition, office)
    void this.#takeOver(office, former)
    return office
  }

  async #takeOver(office: Office, former: Office | undefined): Promise<void> {
    const { term } = office
    const isWon = await this.#prepare(term, former).catch(() => false)
    if (isWon && term.lasts()) {
      term.state = 'active'
      office.failures = 0
      this.counters.takeovers++
    } else {
      term.state = 'ended'
      office.failures++
      this.#backOff(office)
    }
    for (const queue of office.queues.values()) queue.served = this.#serve(office, queue)
  }

  async #prepare(term: Term, former: Office | undefined): Promise<boolean> {
    const { ballots, clock } = this.#context
    const { partition } = term
    await this.#askToResign(partition, former)
    if (!term.lasts()) return false
    term.chooseBallot()
    // A node that forgot the ballot in a crash could choose it again.
    await ballots.unsynced
    const votes = await gatherVotes(this.#context, {
      partition,
      deadlineMs: clock.monotonic() + prepareMs,
      request: (starts) => ({ kind: 'prepare', partition, ballot: term.ballot, starts }),
      ownVote: null,
      commands: [],
      isWanted: term.lasts
    })
    return votes !== null
  }

  /** Lets the rounds of earlier terms finish, and learns the promises of the peers. Safety does not depend on it. */
  async #askToResign(partition: number, former: Office | undefined): Promise<void> {
    const { selfId, ballots, cluster, peers, timers } = this.#context
    const ask = async (peer: string) => {
      const asking = peers.ask(peer, 'small', { kind: 'resign', partition }, resignMs)
      const outcome = peers.isResponsive(peer) ? await asking : null
      if (outcome?.kind === 'vote') ballots.raisePromise(partition, outcome.promise)
    }
    const others = cluster.ring.replicas(partition).filter((id) => id !== selfId)
    const { promise: timeout, resolve } = Promise.withResolvers<void>()
    const timer = timers.set(resolve, resignMs)
    await Promise.race([
      Promise.allSettled([...others.map(ask), former && roundsOf(former)]),
      timeout
    ])
    timers.clear(timer)
  }

  async #serve({ term, queues }: Office, { key, waiting }: KeyQueue): Promise<void> {
    // The commands that arrive together share the first round.
    await null
    while (waiting.length > 0 && term.state === 'active' && term.lasts()) {
      const commands = waiting.splice(0, commandsPerRoundMax)
      this.counters.rounds++
      this.counters.commands += commands.length
      await new Round(this.#context, term, key, commands).run()
    }
    queues.delete(key.id)
    for (const command of waiting) command.answer('declined')
  }

  #backOff(office: Office): void {
    const { clock, random } = this.#context
    office.nextTermMs = clock.monotonic() + backoffMs(office.failures, rivalry, random)
  }
}

/** Resolves when the rounds of an office that takes no more commands have ended. */
function roundsOf({ queues }: Office): Promise<unknown> {
  return Promise.all(queues.values().map(({ served }) => served))
}
