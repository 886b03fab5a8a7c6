import { assert } from '../../core/assert.ts'
import { writesPerTermMax } from '../../storage/versions/acceptance.ts'
import type { PaxosContext } from './paxos-context.ts'

/** A round takes no more commands than this, which bounds the revisions that it uses. */
export const commandsPerRoundMax = 4096

/**
 * - `preparing`: no majority has promised the ballot yet.
 * - `active`: rounds may start.
 * - `resigning`: the rounds in flight may finish, and no other starts.
 * - `ended`: no round may read or create a version.
 */
type TermState = 'preparing' | 'active' | 'resigning' | 'ended'

/** The time during which this node proposes in one partition with one ballot. */
export class Term {
  readonly partition: number
  /** The dots of its versions have this incarnation, so that their counters order them. */
  readonly incarnation: string
  readonly #context: PaxosContext
  readonly #tenure: number
  #state: TermState = 'preparing'
  #ballot = 0
  #writes = 0

  constructor(context: PaxosContext, partition: number) {
    this.partition = partition
    this.incarnation = context.store.dotGenerator.incarnation
    this.#context = context
    this.#tenure = context.ballots.tenureIn(partition)
  }

  get state(): TermState {
    return this.#state
  }

  /** 0 until `chooseBallot`. */
  get ballot(): number {
    return this.#ballot
  }

  /** The number of revisions that the term has used. */
  get writes(): number {
    return this.#writes
  }

  /** Whether this node has been a voting replica since the term began. */
  readonly hasVote = (): boolean => {
    const { selfId, ballots, cluster } = this.#context
    const { partition } = this
    return (
      ballots.tenureIn(partition) === this.#tenure &&
      cluster.ring.replicas(partition).includes(selfId)
    )
  }

  /** Whether the term may go on. It ends with a higher promise, a new incarnation, its last revisions, this node's vote or its disk. */
  readonly lasts = (): boolean => {
    const { selfId, ballots, store, isRunning } = this.#context
    return (
      this.state !== 'ended' &&
      isRunning(selfId) &&
      (this.ballot === 0 || this.ballot === ballots.rowOf(this.partition).promise) &&
      this.incarnation === store.dotGenerator.incarnation &&
      this.writes + commandsPerRoundMax < writesPerTermMax &&
      this.hasVote()
    )
  }

  /** Whether a new term must take the next commands. The remaining revisions are for the rounds in flight. */
  get isSpent(): boolean {
    const isOfEarlierEra = this.ballot > 0 && this.ballot < this.#context.eras.current
    return isOfEarlierEra || this.writes > 0.9 * writesPerTermMax
  }

  /** Takes a ballot above this node's promise, and promises it (rule 6). */
  chooseBallot(): void {
    const { ballots, eras } = this.#context
    assert(this.#ballot === 0, 'a term has one ballot')
    this.#ballot = Math.max(ballots.rowOf(this.partition).promise + 1, eras.leastBallot())
    ballots.raisePromise(this.partition, this.#ballot)
  }

  /** Call it when a majority has promised the ballot. */
  activate(): void {
    assert(
      this.#state === 'preparing' && this.#ballot > 0,
      'a term becomes active after its prepare phase'
    )
    this.#state = 'active'
  }

  useRevisions(count: number): void {
    this.#writes += count
    assert(
      this.#writes <= writesPerTermMax,
      "a term's revisions stay below those of the next ballot"
    )
  }

  /** Lets the rounds in flight finish, and starts no other. */
  resign(): void {
    if (this.#state === 'active') this.#state = 'resigning'
    else if (this.#state === 'preparing') this.end()
  }

  end(): void {
    this.#state = 'ended'
  }
}
