import { leavesPerPartition } from '../../core/limits.ts'
import { sum, sumOf } from '../../core/lists.ts'
import type { Clock } from '../../core/ports.ts'
import { RecentRate } from '../../core/recent-rate.ts'
import {
  addCounters,
  noCounters,
  type SessionCounters,
  type SessionProgress
} from '../anti-entropy/session-outcome.ts'

/** Work in units of one shipped row. */
export interface RepairWork {
  readonly done: number
  readonly left: number
}

/** What other work costs, relative to shipping a row. */
export const costs = { leaf: 0.4, recomputedRow: 0.15, recomputedTree: 20 } as const

/** Listing runs ahead of counting, so the first leaves are assumed to hold one differing row each. */
const leavesAssumed = 1000

/**
 * Measures the work of sessions. It assumes that unlisted leaves hold as many differing rows as the listed ones.
 * `rowsQueued` are expected to differ in partitions that no session has examined yet.
 */
export function workOf(counters: SessionCounters, dryRun: boolean, rowsQueued = 0): RepairWork {
  const { leavesCompared, leavesToCompare, differences, rowsToShip } = counters
  const rows = dryRun ? differences : counters.rowsSent + counters.rowsReceived
  const rowsPerLeaf = (differences + leavesAssumed) / (leavesCompared + leavesAssumed)
  const leavesQueued = leavesCompared === 0 ? 0 : rowsQueued / Math.max(1, rowsPerLeaf)
  const rowsLeft = rowsToShip + leavesToCompare * rowsPerLeaf + rowsQueued
  return {
    done: rows + leavesCompared * costs.leaf,
    left: rowsLeft + (leavesToCompare + leavesQueued) * costs.leaf
  }
}

/** Estimates the rows that a session over this many partitions has yet to ship, from those that it has found. */
export function rowsLeftIn(counters: SessionCounters, partitions: number): number {
  const { rowsToShip, leavesToCompare, leavesCompared, differences, keysCompared } = counters
  // Streamed rows count as differences too, although they came from no listing.
  const rowsPerLeafMax = 1 + keysCompared / (partitions * leavesPerPartition)
  const rowsPerLeaf = Math.min(rowsPerLeafMax, differences / Math.max(1, leavesCompared))
  return Math.round(rowsToShip + leavesToCompare * rowsPerLeaf)
}

/**
 * Returns how far a repair is, from 0 to 0.99. Equal partitions cost no work, so the work alone could say 0 % of a
 * repair that has finished all but one of its partitions. The result is at least the share of finished partitions.
 */
export function fractionOf(
  { done, left }: RepairWork,
  partitions: Record<'done' | 'total', number>
): number {
  const shares = [done / (done + left || 1), partitions.done / (partitions.total || 1)]
  return Math.min(0.99, Math.max(...shares))
}

/** How far a repair run has come with one peer. */
interface PeerProgress {
  readonly counters: SessionCounters
  readonly recomputation: RepairWork
  /** The peer's number of keys in each partition, as far as it is known. */
  readonly keys: readonly number[]
  readonly unexamined: ReadonlySet<number>
  readonly session: { readonly progress: SessionProgress } | null
}

interface RunEstimateOptions {
  readonly clock: Clock
  readonly keysIn: (partition: number) => number
  readonly dryRun: boolean
}

/** The duration of the last pass, which confirms that the partitions are equal. */
const confirmSeconds = 0.3
/** The reported fraction falls only if new work would lower it by more than this. */
const setbackMin = 0.1

/** Estimates the progress of a repair run and its remaining time. The run's sessions do not depend on it. */
export class RunEstimate {
  readonly #options: RunEstimateOptions
  readonly #rate: RecentRate
  #work: RepairWork = { done: 0, left: 0 }
  #fraction = 0

  constructor(options: RunEstimateOptions) {
    this.#options = options
    this.#rate = new RecentRate(options.clock)
  }

  /** Measures the work with all peers. Only the `unfinished` ones will have further sessions. */
  sample(peers: readonly PeerProgress[], unfinished: readonly PeerProgress[]): void {
    const rowsQueued = this.#rowsQueued(peers, unfinished)
    const { done, left } = workOf(totalCounters(peers), this.#options.dryRun, rowsQueued)
    const trees = peers.map((peer) => peer.recomputation)
    this.#work = {
      done: done + sumOf(trees, (each) => each.done),
      left: left + sumOf(trees, (each) => each.left)
    }
    this.#rate.observe(this.#work.done)
  }

  /** Moves the reported fraction to the latest sample, and returns it. */
  advance(partitions: Record<'done' | 'total', number>): number {
    const fraction = fractionOf(this.#work, partitions)
    const isSmallSetback = fraction <= this.#fraction && fraction >= this.#fraction - setbackMin
    if (!isSmallSetback) this.#fraction = fraction
    return this.#fraction
  }

  /** Null while no work is being done. */
  get secondsLeft(): number | null {
    const { perSecond } = this.#rate
    return perSecond > 0 ? this.#work.left / perSecond + confirmSeconds : null
  }

  /** Returns a lower bound on the rows to ship in the partitions that no session has examined, from the numbers of keys. */
  #rowsQueued(peers: readonly PeerProgress[], unfinished: readonly PeerProgress[]): number {
    const { keysIn, dryRun } = this.#options
    const isFetching = (partition: number) =>
      peers.some(({ session }) => session?.progress.differing.has(partition))
    // This node fetches the rows that it lacks only once, however many peers have them.
    const lacking = new Map<number, number>()
    let rows = 0
    for (const peer of unfinished) {
      for (const partition of peer.unexamined) {
        const ours = keysIn(partition)
        const theirs = peer.keys[partition]
        if (theirs === undefined) continue
        const most = Math.max(ours, ...peers.map(({ keys }) => keys[partition] ?? 0))
        rows += dryRun ? Math.abs(ours - theirs) : most - theirs
        if (!dryRun && !isFetching(partition)) lacking.set(partition, most - ours)
      }
    }
    return rows + sum([...lacking.values()])
  }
}

/** Adds up the counters of a run's sessions with all peers. */
export function totalCounters(peers: readonly PeerProgress[]): SessionCounters {
  return peers.map(({ counters }) => counters).reduce(addCounters, noCounters)
}
