import { assert } from '../../core/assert.ts'
import { idsOf, sumOf } from '../../core/lists.ts'
import type { Clock, RandomSource } from '../../core/ports.ts'
import { backoffMs } from '../../core/waiting.ts'
import { amount } from '../../core/wording.ts'
import {
  addCounters,
  noCounters,
  noProgress,
  type SessionCounters,
  type SessionOutcome,
  type SessionProgress
} from '../anti-entropy/session-outcome.ts'
import type { SessionObserver } from '../anti-entropy/session-ports.ts'
import { costs, type RepairWork, RunEstimate, totalCounters } from './repair-work.ts'
import type { RunExplanation } from './run-explanation.ts'

export interface RepairRunOptions {
  readonly id: string
  /** In `full` mode, both sides first recompute their trees from the rows. */
  readonly mode: 'incremental' | 'full'
  /** Counts the differences but ships nothing. */
  readonly dryRun: boolean
  /** Records what the sessions find; null if the operator has not asked for that. */
  readonly explanation: RunExplanation | null
  readonly peers: readonly { readonly id: string; readonly partitions: readonly number[] }[]
  /** Replicas that were unreachable when the run started. */
  readonly skipped: readonly string[]
  readonly keysIn: (partition: number) => number
  readonly onEnd: (status: RunStatus) => void
  readonly clock: Clock
  readonly random: RandomSource
}

type RunState = 'running' | 'done' | 'failed' | 'cancelled'

/** A repair run as operators see it. */
export interface RunStatus {
  readonly id: string
  readonly mode: RepairRunOptions['mode']
  readonly dryRun: boolean
  readonly state: RunState
  /** Why the run has failed, or why partitions are not done yet. Null if it just compares them. */
  readonly reason: string | null
  /** A partition counts once for each peer that it is compared with. It is done once that is confirmed. */
  readonly partitions: { readonly done: number; readonly total: number }
  /** The finished share of the work, from 0 to 1. */
  readonly progress: number
  /** The number of partitions that sessions are working on. */
  readonly underWay: number
  readonly counters: SessionCounters
  readonly explanation: RunExplanation | null
  readonly peers: string[]
  readonly skipped: string[]
  /** Wall-clock times. */
  readonly startedAtMs: number
  readonly finishedAtMs: number | null
  /** Null while there is no estimate. */
  readonly etaSeconds: number | null
}

/** The request for one session of a run. */
interface RunSession {
  readonly peer: string
  readonly partitions: readonly number[]
  /** The partitions whose trees both sides recompute first. */
  readonly recompute: readonly number[]
  /** See `SessionSpec.recomputedHere`. */
  readonly recomputedHere: Set<number>
  readonly dryRun: boolean
  readonly observer: SessionObserver | undefined
  readonly onReleased: (outcomes: SessionOutcome['partitions']) => void
}

const retry = { minMs: 250, maxMs: 5000 }
/** The most sessions in a row that finish no partition. They take several minutes, enough to outlast the peer's session with a third node. */
const attemptsMax = 60
/** The same limit while rows are refused, if retries cannot help: a disk is full, or a peer check needs a replica that the run skips. */
const refusedAttemptsMax = 3
const peerDownMsMax = 10_000

/** A repair that an operator requested. It compares with each reachable replica, with retries. */
export class RepairRun {
  readonly id: string
  readonly #options: RepairRunOptions
  readonly #startedAtMs: number
  readonly #work: readonly PeerWork[]
  readonly #estimate: RunEstimate
  #state: RunState = 'running'
  #finishedAtMs: number | null = null

  constructor(options: RepairRunOptions) {
    const { clock, keysIn, dryRun } = options
    this.id = options.id
    this.#options = options
    this.#startedAtMs = clock.now()
    this.#estimate = new RunEstimate({ clock, keysIn, dryRun })
    const recomputedHere = new Set<number>()
    this.#work = options.peers.map(
      ({ id, partitions }) => new PeerWork(options, id, partitions, recomputedHere)
    )
    this.update()
  }

  get isOver(): boolean {
    return this.#state !== 'running'
  }

  /** The peers that still need a session or are in one. */
  get unfinished(): readonly PeerWork[] {
    return this.isOver ? [] : this.#work.filter((work) => !work.isOver)
  }

  /** Samples the progress, and ends the run if no peer is left. */
  update(): void {
    this.#estimate.sample(this.#work, this.unfinished)
    if (this.unfinished.length > 0) return
    this.end(this.#work.every(({ remaining }) => remaining.size === 0) ? 'done' : 'failed')
  }

  /** Ends the run and reports its status, unless it is over already. */
  end(state: Exclude<RunState, 'running'>): void {
    if (this.isOver) return
    this.#state = state
    this.#finishedAtMs = this.#options.clock.now()
    this.#options.onEnd(this.status())
  }

  status(): RunStatus {
    const { id, mode, dryRun, skipped, peers } = this.#options
    const total = sumOf(this.#work, (work) => work.total)
    const remaining = sumOf(this.#work, (work) => work.remaining.size)
    const inSessions = sumOf(this.unfinished, ({ session }) => session?.partitions ?? 0)
    const handled = sumOf(this.unfinished, (work) => work.handled)
    const partitions = { done: total - remaining, total }
    // A confirmation costs little, so the estimate counts a handled partition as finished.
    const progress = this.#estimate.advance({ done: partitions.done + handled, total })
    return {
      id,
      mode,
      dryRun,
      state: this.#state,
      reason: this.#state === 'cancelled' ? null : this.#describeReasons(),
      partitions,
      progress: this.#state === 'done' ? 1 : progress,
      underWay: inSessions,
      counters: totalCounters(this.#work),
      explanation: this.#options.explanation,
      peers: idsOf(peers),
      skipped: [...skipped],
      startedAtMs: this.#startedAtMs,
      finishedAtMs: this.#finishedAtMs,
      etaSeconds: this.isOver ? null : this.#estimate.secondsLeft
    }
  }

  #describeReasons(): string | null {
    const reasons = this.#work.flatMap(({ remaining, activity, reason }) => {
      if (remaining.size === 0) return []
      return (
        activity ??
        (reason === null ? [] : `${reason} (${amount(remaining.size, 'partition')} left)`)
      )
    })
    return reasons.length === 0 ? null : [...new Set(reasons)].join('; ')
  }
}

/** The part of a repair run that concerns one peer. */
export class PeerWork {
  readonly peer: string
  /** The partitions that no session has finished yet. */
  readonly remaining: Set<number>
  /** The number of partitions to compare with this peer, including the finished ones. */
  total: number
  /** The running session and the number of partitions it has not finished. */
  session: { partitions: number; counters: SessionCounters; progress: SessionProgress } | null =
    null
  /** The peer's number of keys in each partition at the start of the run; empty if unknown. */
  keys: readonly number[] = []
  /** Why the latest session left partitions over, or why the run has given up. Null until then. */
  reason: string | null = null
  /** The monotonic time from which the next session may start. */
  dueMs = 0
  readonly #options: RepairRunOptions
  readonly #toRecompute: Set<number>
  readonly #recomputedHere: Set<number>
  /** This node's number of keys in each partition that the run recomputes. */
  readonly #treeSizes: ReadonlyMap<number, number>
  /** The sum of the counters of the sessions that have ended. */
  #finished = noCounters
  /** Sessions started since a partition last finished, or a broken session last shipped rows. */
  #attempts = 0
  #lastUpMs: number
  #hasGivenUp = false

  constructor(
    options: RepairRunOptions,
    peer: string,
    partitions: readonly number[],
    recomputedHere: Set<number>
  ) {
    this.#options = options
    this.#recomputedHere = recomputedHere
    this.peer = peer
    this.remaining = new Set(partitions)
    this.total = partitions.length
    this.#toRecompute = new Set(options.mode === 'full' ? partitions : [])
    this.#treeSizes = new Map([...this.#toRecompute].map((id) => [id, options.keysIn(id)]))
    this.#lastUpMs = options.clock.monotonic()
  }

  get isOver(): boolean {
    return this.session === null && (this.remaining.size === 0 || this.#hasGivenUp)
  }

  get counters(): SessionCounters {
    return addCounters(this.#finished, this.session?.counters ?? noCounters)
  }

  /** The number of remaining partitions that only wait for their confirmation. */
  get handled(): number {
    return this.remaining.intersection(this.#progress.handled).size
  }

  /** Says what the running session does, if the number of finished partitions does not show it. Otherwise null. */
  get activity(): string | null {
    if (this.session === null) return null
    const { hasBegunComparing, recomputed } = this.#progress
    const toRecompute = this.#toRecompute.intersection(this.remaining)
    if (!hasBegunComparing && toRecompute.size > 0) {
      const done = this.total - toRecompute.difference(recomputed).size
      return `recomputing the trees with ${this.peer}: ${done} of ${this.total}`
    }
    if (this.handled === 0) return null
    return `${amount(this.handled, 'partition')} compared with ${this.peer}, but not yet confirmed`
  }

  /** The remaining partitions that the running session, if there is one, has not reached. */
  get unexamined(): ReadonlySet<number> {
    return this.remaining.difference(this.#progress.handled).difference(this.#progress.differing)
  }

  /** The work of recomputing the trees, which only a full repair has. */
  get recomputation(): RepairWork {
    const work = { done: 0, left: 0 }
    for (const [partition, ours] of this.#treeSizes) {
      const keys = Math.max(ours, this.keys[partition] ?? 0)
      const isLeft = this.#toRecompute.has(partition) && !this.#progress.recomputed.has(partition)
      const cost = costs.recomputedTree + keys * costs.recomputedRow
      if (isLeft) work.left += cost
      else work.done += cost
    }
    return work
  }

  get #progress(): SessionProgress {
    return this.session?.progress ?? noProgress
  }

  /** Drops the partitions that the two nodes no longer share after a membership change. They do not count as compared. */
  keepOnly(shared: readonly number[]): void {
    for (const partition of this.remaining.difference(new Set(shared))) {
      this.remaining.delete(partition)
      this.total--
    }
  }

  noteUp(): void {
    this.#lastUpMs = this.#options.clock.monotonic()
  }

  /** Gives up if the peer has been down for `peerDownMsMax`, and no session with it is running. A disk that hangs counts alike. */
  giveUpIfLongDown(hang: string | null = null): void {
    const downMs = this.#options.clock.monotonic() - this.#lastUpMs
    if (this.session === null && downMs >= peerDownMsMax)
      this.giveUp(hang ?? `${this.peer} is unreachable`)
  }

  /** Records that a session starts over some of the remaining partitions, and returns its request. */
  start(partitions: readonly number[]): RunSession {
    assert(this.session === null, 'a run has one session at a time with each peer')
    const { dryRun } = this.#options
    const session = { partitions: partitions.length, counters: noCounters, progress: noProgress }
    this.session = session
    this.#attempts++
    const recompute = partitions.filter((partition) => this.#toRecompute.has(partition))
    const onReleased = (outcomes: SessionOutcome['partitions']) => {
      session.partitions -= outcomes.size
      for (const [partition, { verdict }] of outcomes) {
        const isFinished = verdict === 'equal' || (dryRun && verdict === 'differs')
        if (!isFinished) continue
        this.remaining.delete(partition)
        this.#attempts = 0
      }
    }
    const observer = this.#options.explanation?.observerOf(this.peer)
    const recomputedHere = this.#recomputedHere
    return { peer: this.peer, partitions, recompute, recomputedHere, dryRun, observer, onReleased }
  }

  /** Records the end of the session. It schedules the next one, or gives up after too many attempts. */
  ended(outcome: SessionOutcome, fullDisks: string | null): void {
    const { end, counters, recomputed, partitions, reason } = outcome
    const { clock, random, skipped } = this.#options
    this.session = null
    this.#finished = addCounters(this.#finished, { ...counters, rowsToShip: 0, leavesToCompare: 0 })
    for (const partition of recomputed) this.#toRecompute.delete(partition)
    // What a broken stream has repaired stays repaired, so a run goes on for as long as its sessions get rows across.
    if (end === 'failed' && counters.rowsSent + counters.rowsReceived > counters.refused)
      this.#attempts = 0
    const cause = [...this.remaining].map((id) => partitions.get(id)?.reason).find(Boolean)
    this.reason = `${this.peer}: ${reason || cause || 'not everything was compared'}`
    this.dueMs = clock.monotonic() + backoffMs(this.#attempts, retry, random)
    const isRefused = counters.refused > 0 && this.#attempts >= refusedAttemptsMax
    if (isRefused && fullDisks !== null) {
      this.giveUp(`${this.peer}: rows were refused because ${fullDisks}; free or add disk space`)
    } else if (isRefused && skipped.length > 0) {
      this.giveUp(`${this.reason}; retry after bringing back ${skipped.join(', ')}`)
    } else if (this.#attempts >= attemptsMax) {
      this.giveUp(`${this.reason}; gave up after ${attemptsMax} attempts`)
    }
  }

  giveUp(reason: string): void {
    this.reason = reason
    this.#hasGivenUp = true
  }
}
