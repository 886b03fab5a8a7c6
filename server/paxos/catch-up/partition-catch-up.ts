import type { Standings } from '../../../repair/standings.ts'
import { isMoving, type Ring, targetOf } from '../../../ring/ring.ts'
import type { Ballots } from '../ballots.ts'
import type { Proposer } from '../proposer.ts'
import {
  areAllRestored,
  type BallotGoal,
  hasCaughtUpToVote,
  hasCompleted,
  isInLostMajority,
  isSourceFor,
  mayVoteOnTrust,
  mustLead,
  type PeerBallots,
  type ReplicaView
} from './ballot-goals.ts'

export interface PartitionCatchUpOptions {
  readonly selfId: string
  readonly ballots: Ballots
  readonly terms: Pick<Proposer, 'activeIn' | 'proposes' | 'lead'>
  readonly standings: Pick<Standings, 'may'>
  /** Whether the node is this one, or a peer that is up and not stopping. */
  readonly isAvailable: (id: string) => boolean
  /** Whether the node is `starting` or `warming`. The ballots are settled only after it has taken its partitions back. */
  readonly hasJustStarted: (id: string) => boolean
  /** See `Health.isWithinReach`. A slow replica is still a source, but this one does not wait for it. */
  readonly isWithinReach: (id: string) => boolean
  readonly declaredDead: () => ReadonlySet<string>
  /** Called, with the promise, when a partition goes on although it may have lost confirmed writes. */
  readonly onLoss: (promise: number) => void
}

/** The progress towards one goal. New evidence against this replica, or a new term, begins another attempt. */
export interface CatchUpAttempt {
  readonly goal: BallotGoal
  /** Changes with the goal, the tenure and the ballot. */
  readonly name: string
  readonly heard: Map<string, PeerBallots>
  readonly caughtUp: Map<string, PeerBallots>
  /** The number of sessions that have begun. */
  sessions: number
  /** The session in progress. It is void once this is null again. */
  session: { readonly peer: string; readonly theirs: PeerBallots } | null
}

/** Decides, for one partition in one ring epoch, with which peers this replica must catch up, and draws the conclusions. */
export class PartitionCatchUp {
  readonly partition: number
  readonly #options: PartitionCatchUpOptions
  readonly #ring: Ring
  /** This node is a replica of a new layout that moves the partition. */
  readonly #isMoving: boolean
  #completedInTenure: number | null = null
  #attempt: CatchUpAttempt | null = null

  constructor(options: PartitionCatchUpOptions, ring: Ring, partition: number) {
    this.partition = partition
    this.#options = options
    this.#ring = ring
    this.#isMoving =
      isMoving(ring, partition) &&
      targetOf(ring).replicas[partition]?.includes(options.selfId) === true
  }

  /** Whether a membership change must wait for this replica (rule 13). */
  get holdsChangeUp(): boolean {
    const { ballots } = this.#options
    if (!this.#isMoving || this.#ring.phase !== 'filling') return this.#awaitsCompletion
    return ballots.isInUse && ['unsound', 'copy'].includes(ballots.rowOf(this.partition).disk)
  }

  /** The attempt in progress, or null if there is none. An attempt is over as soon as its name no longer fits. */
  get attempt(): CatchUpAttempt | null {
    const attempt = this.#attempt
    return attempt !== null && attempt.name === this.#nameOf(this.#goal) ? attempt : null
  }

  /** Whether the attempt in progress only settles a ballot (rule 8). */
  get isSettling(): boolean {
    return this.#attempt?.goal === 'term' || this.#attempt?.goal === 'adopt'
  }

  /** The peers with which a session would help now. */
  get sources(): string[] {
    const { attempt } = this
    const { selfId, standings } = this.#options
    // A replica whose vote does not count yet is filled first, by the membership change.
    const counts = this.#ring.replicas(this.partition).includes(selfId)
    if (attempt?.session !== null || !(counts || standings.may('compare', this.partition)))
      return []
    return openSources(attempt.goal, this.#viewOf(attempt))
  }

  /** Voids a session whose source has not judged this version, although it is below the low bound of the source (rule 9). */
  noteOldVersion(ballot: number, sender: string | null): void {
    const attempt = this.#attempt
    if (!attempt?.session || attempt.session.peer === sender) return
    if (ballot < attempt.session.theirs.lowBound) attempt.session = null
  }

  /** Acts on what the answers and sessions so far have shown, and begins the next attempt. `hasWaited` is the wait of rule 11. */
  step(hasWaited: boolean): void {
    this.#renewAttempt()
    const attempt = this.#attempt
    if (attempt === null) return
    for (const peer of openSources(attempt.goal, this.#viewOf(attempt))) {
      const theirs = attempt.heard.get(peer)
      if (theirs !== undefined && this.maySkip(theirs)) attempt.caughtUp.set(peer, theirs)
    }
    this.#conclude(attempt, hasWaited)
    this.#renewAttempt()
  }

  #renewAttempt(): void {
    if (this.attempt !== null) return
    const goal = this.#goal
    const name = this.#nameOf(goal)
    this.#attempt = goal && {
      goal,
      name,
      heard: new Map(),
      caughtUp: new Map(),
      sessions: 0,
      session: null
    }
  }

  #nameOf(goal: BallotGoal | null): string {
    const { ballots } = this.#options
    const ballot = goal === 'term' || goal === 'adopt' ? ballots.rowOf(this.partition).promise : 0
    return `${goal} ${ballots.tenureIn(this.partition)} ${ballot}`
  }

  /**
   * Whether the answer of a source is as good as a session, because it has no rows. A replica that is behind still needs the
   * source's watermark, or it could not be a source itself.
   */
  maySkip({ isInUse, promise, isSound }: PeerBallots): boolean {
    const needsWatermark = isInUse && !this.#options.standings.may('fill', this.partition)
    // Whether the peer may have a consistent row.
    const mayHaveRows = isInUse && (promise > 0 || !isSound)
    return !mayHaveRows && !needsWatermark
  }

  #conclude(attempt: CatchUpAttempt, hasWaited: boolean): void {
    const { ballots, terms, standings, onLoss } = this.#options
    const { partition } = this
    const view = this.#viewOf(attempt)
    if (areAllRestored(view)) {
      onLoss(view.row.promise)
      ballots.markRestored(partition)
    }
    switch (attempt.goal) {
      case 'vote': {
        const isTrusted = hasWaited && standings.may('serve', partition) && mayVoteOnTrust(view)
        if (isTrusted || hasCaughtUpToVote(view)) {
          if (isInLostMajority(view)) onLoss(view.row.promise)
          ballots.beginVoting(partition)
        }
        break
      }
      case 'complete':
        if (hasCompleted(view)) this.#completedInTenure = ballots.tenureIn(partition)
        break
      case 'term': {
        // Rule 8: the proposer sets its low bound when it has caught up with all replicas.
        const term = terms.activeIn(partition)
        const counts = (id: string) => id === view.selfId || view.caughtUp.has(id)
        if (term !== null && view.ring.replicas(partition).every(counts))
          ballots.raiseLowBound(partition, term.ballot)
        break
      }
      case 'adopt':
        if (mustLead(view)) terms.lead(partition)
        // A source may raise its low bound again, and then needs another session.
        else attempt.caughtUp.clear()
    }
  }

  get #awaitsCompletion(): boolean {
    const isDue = this.#isMoving && this.#ring.phase === 'joint'
    return isDue && this.#completedInTenure !== this.#options.ballots.tenureIn(this.partition)
  }

  /** Null if no catch-up would help now. */
  get #goal(): BallotGoal | null {
    const { ballots, terms, isAvailable, hasJustStarted } = this.#options
    const { partition } = this
    const votes = ballots.votes(partition)
    // Without a consistent bucket, a membership change does not depend on votes.
    if (this.#awaitsCompletion && (votes || !ballots.isInUse)) return 'complete'
    if (!votes) return 'vote'
    if (!ballots.isInUse || ballots.isSettled(partition)) return null
    const isFit = (id: string) => isAvailable(id) && !hasJustStarted(id)
    if (this.#ring.phase !== 'settled' || !this.#ring.replicas(partition).every(isFit)) return null
    if (terms.activeIn(partition) !== null) return 'term'
    // An exchange would bring the new ballot to the peers before its `prepare`, which they would then refuse.
    return terms.proposes(partition) ? null : 'adopt'
  }

  /** Returns what this replica knows now. The answers from before a peer's latest start do not count (rule 12). */
  #viewOf(attempt: CatchUpAttempt): ReplicaView {
    const { selfId, ballots, isAvailable, isWithinReach, declaredDead } = this.#options
    const { partition } = this
    const ofLatestStart = (answers: ReplicaView['heard']) =>
      new Map(answers.entries().filter(([peer, { start }]) => start >= ballots.starts.of(peer)))
    const heard = ofLatestStart(attempt.heard)
    const isInUse = ballots.isInUse || heard.values().some((theirs) => theirs.isInUse)
    const row = ballots.rowOf(partition)
    return {
      selfId,
      ring: this.#ring,
      partition,
      row,
      isInUse,
      declaredDead: declaredDead(),
      acceptedLoss: ballots.acceptedLossIn(partition),
      isAvailable,
      isWithinReach,
      heard,
      caughtUp: ofLatestStart(attempt.caughtUp)
    }
  }
}

/** The sources for the goal with which this replica has yet to catch up. */
function openSources(goal: BallotGoal, view: ReplicaView): string[] {
  const { heard, caughtUp, isAvailable } = view
  return [...heard.keys()].filter((peer) => {
    // A damaged or unsound source may have recovered since, and then counts for more.
    const isDone = trustOf(caughtUp.get(peer)) >= trustOf(heard.get(peer))
    return !isDone && isAvailable(peer) && isSourceFor(goal, view, peer)
  })
}

/** Orders the answers of a peer by how far its disk can be trusted. */
function trustOf(theirs: PeerBallots | undefined): number {
  if (theirs === undefined) return 0
  return theirs.isSound ? (theirs.isDamaged ? 2 : 3) : 1
}
