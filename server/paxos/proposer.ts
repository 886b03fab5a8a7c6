import { assert } from '../../core/assert.ts'
import { logIfBug } from '../../core/errors.ts'
import { except } from '../../core/lists.ts'
import { noteWait, type Trace } from '../../core/trace.ts'
import { backoffMs, withTimeLimit } from '../../core/waiting.ts'
import { isVotingMajority } from '../../ring/quorum.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { outOfReach } from '../health/health.ts'
import { thisNode } from '../process/request-memory.ts'
import { ChosenVersions } from './chosen-versions.ts'
import { type Command, type CommandOutcome, outcomeUnknown } from './command.ts'
import { Confirmations } from './confirmations.ts'
import { gatherVotes } from './gather-votes.ts'
import type { PaxosContext } from './paxos-context.ts'
import { runRound } from './round.ts'
import { Submission } from './submission.ts'
import { commandsPerRoundMax, Term } from './term.ts'

/** The commands of one key that wait for their round. */
interface KeyQueue {
  readonly key: ObjectKey
  readonly waiting: Submission[]
  /** Resolves when no round of the key is in flight. Null while the term is being prepared. */
  served: Promise<void> | null
}

/** The latest term of this node in a partition, and its work. */
interface Leadership {
  readonly term: Term
  /** Monotonic. */
  readonly beganMs: number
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
export class Proposer {
  /** Since the node started. */
  readonly counters = { takeovers: 0, rounds: 0, commands: 0 }
  readonly chosen = new ChosenVersions()
  readonly #context: PaxosContext
  readonly #confirmations: Confirmations
  readonly #leaderships = new Map<number, Leadership>()

  constructor(context: PaxosContext) {
    this.#context = context
    this.#confirmations = new Confirmations(context)
  }

  /** Whether this node has a working disk, knows the cluster's time, votes in the partition, and reaches a majority of replicas whose disks do not hang. */
  mayPropose(partition: number): boolean {
    const { selfId, ballots, cluster, clock, health, isRunning } = this.#context
    const { ring } = cluster
    return (
      isRunning(selfId) &&
      clock.isAgreed &&
      ballots.votes(partition) &&
      ring.replicas(partition).includes(selfId) &&
      isVotingMajority(ring, partition, health.isOperational)
    )
  }

  /** Whether this node has a term that takes commands, or is preparing one. */
  proposes(partition: number): boolean {
    const term = this.#leaderships.get(partition)?.term
    return term !== undefined && term.state !== 'resigning' && term.lasts()
  }

  /** The term that a majority has promised, or null if this node has none. */
  activeIn(partition: number): Term | null {
    const term = this.#leaderships.get(partition)?.term
    return term?.state === 'active' && term.lasts() ? term : null
  }

  /** The monotonic time at which this node's latest term began, if a higher ballot has displaced it. Otherwise null. */
  displacedTermBeganMs(partition: number): number | null {
    const leadership = this.#leaderships.get(partition)
    if (leadership === undefined || leadership.term.ballot === 0) return null
    const { promise } = this.#context.ballots.rowOf(partition)
    return promise > leadership.term.ballot ? leadership.beganMs : null
  }

  /** Resolves with the outcome of the command, by `deadlineMs` of the monotonic clock. */
  async submit(
    key: ObjectKey,
    command: Command,
    deadlineMs: number,
    trace?: Trace
  ): Promise<CommandOutcome> {
    const { clock, deadlines, partitionOf, cluster, health } = this.#context
    const leadership = this.lead(partitionOf(key))
    if (leadership === null) return 'declined'
    const submission = new Submission(command, deadlineMs, trace)
    const submittedMs = clock.monotonic()
    const timeOut = () => {
      const sick = cluster.ring.replicas(partitionOf(key)).filter((id) => !health.isWithinReach(id))
      noteWait(trace, sick, clock.monotonic() - submittedMs)
      const why = 'no majority of the replicas has confirmed the change in time'
      submission.answer(
        submission.state === 'proposed' ? outcomeUnknown('timeout', why) : 'declined'
      )
    }
    const alarm = deadlines.deadline(timeOut, deadlineMs - clock.monotonic())
    const queue = leadership.queues.getOrInsertComputed(key.id, () => ({
      key,
      waiting: [],
      served: null
    }))
    queue.waiting.push(submission)
    if (leadership.term.state === 'active') queue.served ??= this.#serve(leadership, queue)
    const outcome = await submission.outcome
    alarm.cancel()
    return outcome
  }

  /** Gives the partition up for another proposer. Resolves when no round is in flight, so that no outcome becomes unknown. */
  async resign(partition: number): Promise<void> {
    const leadership = this.#leaderships.get(partition)
    if (leadership === undefined) return
    if (this.proposes(partition)) {
      leadership.term.resign()
      this.#backOff(leadership)
    }
    await roundsOf(leadership)
  }

  /** Returns the leadership with a term that takes commands. Begins one if necessary, and returns null if it may not. */
  lead(partition: number): Leadership | null {
    const former = this.#leaderships.get(partition)
    if (former?.term.state === 'active' && former.term.isSpent) former.term.resign()
    if (former !== undefined && this.proposes(partition)) return former
    if (!this.mayPropose(partition) || this.#context.clock.monotonic() < (former?.nextTermMs ?? 0))
      return null
    const term = new Term(this.#context, partition)
    const beganMs = this.#context.clock.monotonic()
    const leadership = {
      term,
      beganMs,
      queues: new Map(),
      failures: former?.failures ?? 0,
      nextTermMs: 0
    }
    this.#leaderships.set(partition, leadership)
    void this.#takeOver(leadership, former)
    return leadership
  }

  async #takeOver(leadership: Leadership, former: Leadership | undefined): Promise<void> {
    const { term } = leadership
    const isWon = await this.#prepare(term, former).catch((thrown) => {
      logIfBug(this.#context.log, thrown)
      return false
    })
    if (isWon && term.lasts()) {
      term.activate()
      leadership.failures = 0
      this.counters.takeovers++
    } else {
      term.end()
      leadership.failures++
      this.#backOff(leadership)
    }
    for (const queue of leadership.queues.values()) {
      assert(queue.served === null, 'a key has one round at a time')
      queue.served = this.#serve(leadership, queue)
    }
  }

  /** The first phase of Paxos, for all keys of the partition. Resolves with whether a majority has promised the ballot. */
  async #prepare(term: Term, former: Leadership | undefined): Promise<boolean> {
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
      body: (starts) => ({ kind: 'prepare', partition, ballot: term.ballot, starts }),
      ownVote: null,
      commands: [],
      isWanted: term.lasts
    })
    return votes !== null
  }

  /** Lets the rounds of earlier terms finish, and learns the promises of the peers. Safety does not depend on it. */
  async #askToResign(partition: number, former: Leadership | undefined): Promise<void> {
    const { selfId, ballots, cluster, peers, health, deadlines } = this.#context
    const ask = async (peer: string) => {
      const asking = peers.ask(peer, 'small', { kind: 'resign', partition }, resignMs)
      if (!health.isWithinReach(peer)) return
      const outcome = await health.whileWithinReach(peer, asking)
      if (outcome !== outOfReach && outcome.kind === 'vote')
        ballots.raisePromise(partition, outcome.promise)
    }
    const others = except(cluster.ring.replicas(partition), selfId)
    const resigning = Promise.allSettled([...others.map(ask), former && roundsOf(former)])
    await withTimeLimit(deadlines, resignMs, resigning)
  }

  /** Runs the rounds of a key until its queue is empty. It declines the commands that outlast the term. */
  async #serve({ term, queues }: Leadership, { key, waiting }: KeyQueue): Promise<void> {
    // The commands that arrive together share the first round, and the caller sets `served` before this ends.
    await Promise.resolve()
    while (waiting.length > 0 && term.state === 'active' && term.lasts()) {
      const commands = waiting.splice(0, commandsPerRoundMax)
      this.counters.rounds++
      this.counters.commands += commands.length
      const memory = this.#context.memory.rounds.hold(thisNode)
      await runRound({
        context: this.#context,
        term,
        key,
        commands,
        memory,
        chosen: this.chosen,
        confirmations: this.#confirmations
      })
      memory.release()
    }
    queues.delete(key.id)
    for (const command of waiting) command.answer('declined')
  }

  #backOff(leadership: Leadership): void {
    const { clock, random } = this.#context
    leadership.nextTermMs = clock.monotonic() + backoffMs(leadership.failures, rivalry, random)
  }
}

/** Resolves when the rounds of a leadership that takes no more commands have ended. */
function roundsOf({ queues }: Leadership): Promise<unknown> {
  return Promise.all(queues.values().map(({ served }) => served))
}
