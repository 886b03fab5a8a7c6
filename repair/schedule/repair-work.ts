import { leavesPerPartition } from '../../core/limits.ts'
import type { SessionCounters } from '../anti-entropy/session-outcome.ts'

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
