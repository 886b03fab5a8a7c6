import type { SessionCounters } from '../anti-entropy/session-outcome.ts'

/** Work in units of one shipped row. */
export interface RepairWork {
  readonly done: number
  readonly left: number
}

/** What other work costs, relative to shipping a row. */
export const costs = { leaf: 0.4, recomputedRow: 0.15, recomputedTree: 20 } as const

/** The rate comes from this window, or from its latter half if that was faster. */
const windowMs = 60_000
/** A longer time without progress is a wait. */
const stalledMsMax = 5000
const rateAfterMs = 100
/**
 * A repair starts slowly, until the code is compiled and the caches are filled. That costs as much as some thousand
 * rows, which count as done in the first seconds. The other two limits keep a slow repair from looking fast.
 */
const warmUp = { ms: 4000, work: 7000, shareMax: 0.06, factorMax: 10 }
/** Listing runs ahead of counting, so the first leaves are assumed to hold one differing row each. */
const leavesAssumed = 1000
const samplesPerWindow = 256
/** The last pass, which confirms that the partitions are equal. */
const confirmSeconds = 0.3
const confirmMsMax = 2000
/** The reported fraction falls only if new work would lower it by more than this. */
const setbackMin = 0.1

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

/** Estimates how far a repair is, and its remaining time at the recent rate. Times are monotonic. */
export class ProgressEstimate {
  #fraction = 0
  readonly #startedMs: number
  #samples: readonly { readonly atMs: number; readonly done: number }[]
  #work: RepairWork = { done: 0, left: 0 }
  #observedMs: number
  #advancedMs: number
  #idleUntilMs: number

  constructor(startedMs: number) {
    this.#startedMs = startedMs
    this.#observedMs = startedMs
    this.#advancedMs = startedMs
    this.#idleUntilMs = startedMs
    this.#samples = [{ atMs: startedMs, done: 0 }]
  }

  observe(work: RepairWork, nowMs: number): void {
    const { done, left } = work
    if (done !== this.#work.done) this.#advancedMs = nowMs
    this.#work = work
    this.#observedMs = nowMs
    // The time before the first work went into waiting or into the trees, and says nothing about the rate.
    if (done === 0) {
      this.#idleUntilMs = nowMs
      this.#samples = [{ atMs: nowMs, done }]
      return
    }
    const treesMs = Math.min(stalledMsMax, this.#idleUntilMs - this.#startedMs)
    const workedMs = Math.max(rateAfterMs, nowMs - this.#idleUntilMs)
    const behind = (done + this.#warmUpWork) * (1 + treesMs / workedMs)
    const fraction = Math.min(0.99, behind / (behind + left))
    if (fraction > this.#fraction || fraction < this.#fraction - setbackMin)
      this.#fraction = fraction
    if (nowMs - (this.#samples.at(-1)?.atMs ?? 0) < windowMs / samplesPerWindow) return
    const samples = [...this.#samples, { atMs: nowMs, done }]
    // Keep one sample from before the window, so that a slow run still has two.
    this.#samples = samples.slice(
      Math.max(0, samples.findIndex(({ atMs }) => atMs >= nowMs - windowMs) - 1)
    )
  }

  /**
   * Returns how far the repair is, from 0 to 0.99. Equal partitions cost no work, so the work alone could say 0 % of a
   * repair that has finished all but one of its partitions. The result is at least the share of finished partitions.
   */
  fraction(partitions: { readonly done: number; readonly total: number }): number {
    return Math.max(this.#fraction, Math.min(0.99, partitions.done / Math.max(1, partitions.total)))
  }

  /** Returns null before the first work, and while the repair makes no progress. */
  etaSeconds(nowMs: number): number | null {
    const { done, left } = this.#work
    const [first] = this.#samples
    const stalledMsMin = left === 0 ? confirmMsMax : stalledMsMax
    if (first === undefined || nowMs - this.#advancedMs > stalledMsMin) return null
    const workedMs = this.#observedMs - first.atMs
    if (workedMs < rateAfterMs) return null
    const middleMs = this.#observedMs - workedMs / 2
    const middle = this.#samples.findLast(({ atMs }) => atMs <= middleMs) ?? first
    const perMs = Math.max(
      (done + this.#warmUpWork - first.done) / workedMs,
      (done - middle.done) / (this.#observedMs - middle.atMs)
    )
    if (!(perMs > 0)) return null
    return Math.max(0, left / perMs - (nowMs - this.#observedMs)) / 1000 + confirmSeconds
  }

  get #warmUpWork(): number {
    const { done, left } = this.#work
    const work = Math.min(warmUp.work, (done + left) * warmUp.shareMax, done * warmUp.factorMax)
    return work * Math.max(0, 1 - (this.#observedMs - this.#idleUntilMs) / warmUp.ms)
  }
}
