import type { SessionCounters } from '../anti-entropy/session-outcome.ts'

/** Short enough to follow the governor, long enough to smooth over single messages. */
const windowMs = 5000
const samplesMax = 64
/** The assumed cost of a row relative to a leaf, until the first row has been shipped. */
const rowCostInLeaves = 0.4

interface Sample {
  readonly atMs: number
  readonly leaves: number
  readonly rows: number
}

/**
 * Estimates the remaining time of a repair from its recent rates. It assumes that unlisted leaves hold as many
 * differing rows as the listed ones. Times are monotonic.
 */
export class ProgressEstimate {
  #samples: readonly Sample[] = []
  #leavesLeft = 0
  #rowsLeft = 0

  observe(counters: SessionCounters, nowMs: number): void {
    const { leavesCompared, leavesToCompare, rowsSent, rowsReceived, rowsToShip } = counters
    const rows = rowsSent + rowsReceived
    const rowsPerLeaf = leavesCompared === 0 ? 1 : (rows + rowsToShip) / leavesCompared
    this.#leavesLeft = leavesToCompare
    this.#rowsLeft = rowsToShip + leavesToCompare * rowsPerLeaf
    const last = this.#samples.at(-1)
    if (last !== undefined && nowMs - last.atMs < windowMs / samplesMax) return
    const samples = [...this.#samples, { atMs: nowMs, leaves: leavesCompared, rows }]
    // Keep one sample from before the window, so that a slow run still has two.
    const within = samples.findIndex(({ atMs }) => atMs >= nowMs - windowMs)
    this.#samples = samples.slice(Math.max(0, Math.min(within - 1, samples.length - 2)))
  }

  /** Returns null if no work is known to remain, or if there was no recent progress. */
  etaSeconds(nowMs: number): number | null {
    if (this.#leavesLeft + this.#rowsLeft === 0) return null
    const first = this.#samples[0]
    const last = this.#samples.at(-1)
    if (first === undefined || last === undefined) return null
    const elapsedSeconds = (Math.max(nowMs, last.atMs) - first.atMs) / 1000
    const leavesPerSecond = (last.leaves - first.leaves) / elapsedSeconds
    const rowsPerSecond = (last.rows - first.rows) / elapsedSeconds
    const leavesSeconds = timeFor(this.#leavesLeft, leavesPerSecond)
    // Listing and shipping overlap, so the slower of the two decides.
    if (rowsPerSecond > 0) return Math.max(leavesSeconds ?? 0, this.#rowsLeft / rowsPerSecond)
    if (leavesSeconds === null) return null
    const assumedRowsPerSecond = leavesPerSecond / rowCostInLeaves
    const rowsSeconds = timeFor(this.#rowsLeft, assumedRowsPerSecond)
    return rowsSeconds === null ? null : leavesSeconds + rowsSeconds
  }
}

function timeFor(amount: number, perSecond: number): number | null {
  if (amount === 0) return 0
  return perSecond > 0 ? amount / perSecond : null
}
