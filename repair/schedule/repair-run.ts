import { assert } from '../../core/assert.ts'
import { idsOf, sum, sumOf } from '../../core/lists.ts'
import type { Clock, RandomSource } from '../../core/ports.ts'
import { RecentRate } from '../../core/recent-rate.ts'
import { backoffMs } from '../../core/waiting.ts'
import {
  addCounters,
  noCounters,
  noProgress,
  type SessionCounters,
  type SessionOutcome,
  type SessionProgress
} from '../anti-entropy/session-outcome.ts'
import { costs, fractionOf, type RepairWork, workOf } from './repair-work.ts'

export interface RepairRunOptions {
  readonly id: string
  /** In `full` mode, both sides first recompute their trees from the rows. */
  readonly mode: 'incremental' | 'full'
  /** Counts the differences but ships nothing. */
  readonly dryRun: boolean
  readonly peers: readonly { readonly id: string; readonly partitions: readonly number[] }[]
  /** Replicas that were unreachable when the run started. */
  readonly skipped: readonly string[]
  readonly keysIn: (partition: number) => number
  readonly onEnd: (status: RunStatus) => void
  readonly clock: Clock
  readonly random: RandomSource
}

export type RunStatus = ReturnType<RepairRun['status']>

const retry = { minMs: 250, maxMs: 5000 }
/** Several minutes of retries, enough to outlast the peer's session with a third node. */
const attemptsMax = 60
/** Retries cannot help while rows wait for a peer check that needs an unreachable replica. */
const refusedAttemptsMax = 3
const peerDownMsMax = 10_000
/** The last pass, which confirms that the partitions are equal. */
const confirmSeconds = 0.3
/** The reported fraction falls only if new work would lower it by more than this. */
const setbackMin = 0.1

/** A repair that an operator requested. It compares with each reachable replica, with retries. */
export class RepairRun {
  readonly id: string
  readonly #options: RepairRunOptions
  readonly #startedAtMs: number
  readonly #work: readonly PeerWork[]
  readonly #rate: RecentRate
  #measured: RepairWork = { done: 0, left: 0 }
  #fraction = 0
  #state: 'running' | 'done' | 'failed' | 'cancelled' = 'running'
  #finishedAtMs: number | null = null

  constructor(options: RepairRunOptions) {
    this.id = options.id
    this.#options = options
    this.#startedAtMs = options.clock.now()
    this.#rate = new RecentRate(options.clock)
    this.#work = options.peers.map(({ id, partitions }) => new PeerWork(options, id, partitions))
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
    this.#measured = this.#measure()
    this.#rate.observe(this.#measured.done)
    if (this.unfinished.length > 0) return
    this.end(this.#work.every(({ remaining }) => remaining.size === 0) ? 'done' : 'failed')
  }

  end(state: 'done' | 'failed' | 'cancelled'): void {
    if (this.isOver) return
    this.#state = state
    this.#finishedAtMs = this.#options.clock.now()
    this.#options.onEnd(this.status())
  }

  status() {
    const { id, mode, dryRun, skipped, peers } = this.#options
    const total = sumOf(this.#work, (work) => work.total)
    const left = sumOf(this.#work, ({ remaining }) => remaining.size)
    const inSessions = sumOf(this.unfinished, ({ session }) => session?.partitions ?? 0)
    const handled = sumOf(this.unfinished, (work) => work.handled)
    const reasons = this.#work
      .filter(({ remaining, reason }) => remaining.size > 0 && reason !== '')
      .map(({ remaining, reason }) => `${reason} (${remaining.size} partitions left)`)
    const partitions = { done: total - Math.max(left - handled, Math.sign(left)), total }
    const fraction = fractionOf(this.#measured, partitions)
    if (fraction > this.#fraction || fraction < this.#fraction - setbackMin)
      this.#fraction = fraction
    const perSecond = this.isOver ? 0 : this.#rate.perSecond
    return {
      id,
      mode,
      dryRun,
      state: this.#state,
      /** Why the run failed or waits; otherwise empty. */
      reason: this.#state === 'cancelled' ? '' : reasons.join('; '),
      /** Counts pairs of a partition and a peer. */
      partitions,
      progress: this.#state === 'done' ? 1 : this.#fraction,
      underWay: inSessions - handled,
      counters: this.#counters,
      peers: idsOf(peers),
      skipped: [...skipped],
      startedAtMs: this.#startedAtMs,
      finishedAtMs: this.#finishedAtMs,
      etaSeconds: perSecond > 0 ? this.#measured.left / perSecond + confirmSeconds : null
    }
  }

  #measure(): RepairWork {
    const { done, left } = workOf(this.#counters, this.#options.dryRun, this.#rowsQueued())
    const trees = this.#work.map((work) => work.recomputation)
    return {
      done: done + sumOf(trees, (each) => each.done),
      left: left + sumOf(trees, (each) => each.left)
    }
  }

  /** A lower bound for the partitions that no session has examined yet, from the replicas' numbers of keys. */
  #rowsQueued(): number {
    const { keysIn, dryRun } = this.#options
    const isFetching = (partition: number) =>
      this.#work.some(({ session }) => session?.progress.differing.has(partition))
    const lacking = new Map<number, number>()
    let rows = 0
    for (const work of this.unfinished) {
      for (const partition of work.unexamined) {
        const [ours, theirs] = [keysIn(partition), work.keys[partition]]
        if (theirs === undefined) continue
        const most = Math.max(ours, ...this.#work.map(({ keys }) => keys[partition] ?? 0))
        rows += dryRun ? Math.abs(ours - theirs) : most - theirs
        if (!dryRun && !isFetching(partition)) lacking.set(partition, most - ours)
      }
    }
    return rows + sum([...lacking.values()])
  }

  get #counters(): SessionCounters {
    return this.#work.map(({ counters }) => counters).reduce(addCounters, noCounters)
  }
}

/** The part of a repair run that concerns one peer. */
export class PeerWork {
  readonly peer: string
  readonly remaining: Set<number>
  /** The number of partitions to compare with this peer, including the finished ones. */
  total: number
  /** The running session and the number of partitions it has not finished. */
  session: { partitions: number; counters: SessionCounters; progress: SessionProgress } | null =
    null
  /** The peer's number of keys in each partition at the start of the run; empty if unknown. */
  keys: readonly number[] = []
  reason = ''
  /** The monotonic time from which the next session may start. */
  dueMs = 0
  readonly #options: RepairRunOptions
  readonly #toRecompute: Set<number>
  /** This node's number of keys in each partition that the run recomputes. */
  readonly #treeSizes: ReadonlyMap<number, number>
  #finished = noCounters
  /** Sessions started since a partition last finished. */
  #attempts = 0
  #lastUpMs: number
  #hasGivenUp = false

  constructor(options: RepairRunOptions, peer: string, partitions: readonly number[]) {
    this.#options = options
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

  get unexamined(): ReadonlySet<number> {
    return this.remaining.difference(this.#progress.handled).difference(this.#progress.differing)
  }

  get recomputation(): RepairWork {
    const work = { done: 0, left: 0 }
    for (const [partition, ours] of this.#treeSizes) {
      const keys = Math.max(ours, this.keys[partition] ?? 0)
      const isLeft = this.#toRecompute.has(partition) && !this.#progress.recomputed.has(partition)
      work[isLeft ? 'left' : 'done'] += costs.recomputedTree + keys * costs.recomputedRow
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

  /** Gives up on a peer that stays down. */
  observe(isUp: boolean): void {
    const nowMs = this.#options.clock.monotonic()
    if (isUp) this.#lastUpMs = nowMs
    if (this.session === null && nowMs - this.#lastUpMs >= peerDownMsMax) {
      this.giveUp(`${this.peer} is unreachable`)
    }
  }

  /** Returns the request for a session over these of the remaining partitions. */
  start(partitions: readonly number[]) {
    assert(this.session === null, 'a run has one session at a time with each peer')
    const { dryRun } = this.#options
    const session = { partitions: partitions.length, counters: noCounters, progress: noProgress }
    this.session = session
    this.#attempts++
    const recompute = partitions.filter((partition) => this.#toRecompute.has(partition))
    const onReleased = (outcomes: SessionOutcome['partitions']) => {
      session.partitions -= outcomes.size
      for (const [partition, { verdict }] of outcomes) {
        if (verdict !== 'equal' && !(dryRun && verdict === 'differs')) continue
        this.remaining.delete(partition)
        this.#attempts = 0
      }
    }
    return { peer: this.peer, partitions, recompute, dryRun, onReleased }
  }

  ended({ counters, recomputed, partitions, reason }: SessionOutcome): void {
    const { clock, random, skipped } = this.#options
    this.session = null
    this.#finished = addCounters(this.#finished, { ...counters, rowsToShip: 0, leavesToCompare: 0 })
    for (const partition of recomputed) this.#toRecompute.delete(partition)
    const cause = [...this.remaining].map((id) => partitions.get(id)?.reason).find(Boolean)
    this.reason = `${this.peer}: ${reason || cause || 'not everything was compared'}`
    this.dueMs = clock.monotonic() + backoffMs(this.#attempts, retry, random)
    if (counters.refused > 0 && skipped.length > 0 && this.#attempts >= refusedAttemptsMax) {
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
