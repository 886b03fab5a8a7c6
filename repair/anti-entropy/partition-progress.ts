import { assert } from '../../core/assert.ts'
import {
  foundByDryRun,
  nothingShipped,
  type PartitionOutcome,
  type SessionCounters
} from './session-outcome.ts'

export type MutableSessionCounters = Record<keyof SessionCounters, number>

/**
 * - `waiting`: the next pass opens the partition, for the first time or after it was deferred.
 * - `comparing`: it is open on both sides.
 * - `equal`: no difference is left, and the proof is not yet recorded.
 * - `again`: it was repaired or restarted, so the next pass compares it from the root.
 * - `over`: it has its verdict.
 */
export type PartitionPhase = 'waiting' | 'comparing' | 'equal' | 'again' | 'over'

/** One pass to repair, one to confirm, and three more for partitions that change meanwhile. */
const attemptsMax = 5

/** The state of one partition in the initiator's session. It also updates the session's counters. */
export class PartitionProgress {
  readonly partition: number
  phase: PartitionPhase = 'waiting'
  /** The number of rows on the side that has more, in the latest pass. */
  keys = 0
  passes = 0
  deferrals = 0
  /** Rows were transferred in this pass, and the roots have not been found equal since. */
  needsRecheck = false
  /** A catch-up has transferred only writes that are newer than its report table in this pass. */
  hasOnlyNewWrites = false
  /**
   * Whether the partition may be filled. This ends with its first complete fill, because only a comparison can tell
   * whether the rows that are still missing are collectable or unreadable.
   */
  mayFill = true
  /** This pass compares only the keys that the logs name, so it proves nothing. */
  followsLogs = false
  /** If not empty, the reason why another pass cannot make the partition equal. */
  obstacle = ''
  /** Whether the trees have differed in some pass. Only the status uses this. */
  hasDiffered = false
  /**
   * The leaves that the key logs have not explained in this pass, each with the number of candidates that were tried. The
   * number is infinite if the leaf gets no further try.
   */
  readonly unexplained = new Map<number, number>()
  readonly #counters: MutableSessionCounters
  #keysCompared = 0
  #leavesLeft = 0
  #hasHandledAll = false
  readonly #shipped = { ...nothingShipped }
  #verdict: PartitionOutcome['verdict'] = 'later'
  #reason = 'the session ended before the partition was compared'
  #rowsToFill = 0
  /** If not empty, the reason why a listed row was not transferred in this pass. */
  #missing = ''
  #firstDifferencePass = 0
  #firstQuarantinePass = 0

  constructor(partition: number, counters: MutableSessionCounters) {
    this.partition = partition
    this.#counters = counters
  }

  get outcome(): PartitionOutcome {
    const { roundTrips } = this.#counters
    return { ...this.#shipped, verdict: this.#verdict, reason: this.#reason, roundTrips }
  }

  get hasAttemptsLeft(): boolean {
    return this.passes - this.deferrals < attemptsMax
  }

  /** The number of rows that a fill is still expected to carry. */
  get rowsToFill(): number {
    return this.#rowsToFill
  }

  /**
   * Whether all differences are handled, so that only the confirmation and the proof remain. Only the status uses this.
   */
  get isHandled(): boolean {
    return this.#hasHandledAll || (this.phase === 'over' ? this.#verdict : this.phase) === 'equal'
  }

  expectLeaves(leaves: number): void {
    this.hasDiffered = true
    this.#leavesLeft = leaves
  }

  countLeaf(): void {
    this.#leavesLeft--
    this.#hasHandledAll ||= this.#leavesLeft + this.#rowsToFill === 0
  }

  expectRows(rows: number): void {
    this.hasDiffered ||= rows > 0
    this.#counters.rowsToShip += rows - this.#rowsToFill
    this.#rowsToFill = rows
  }

  startPass(catchesUp: boolean): void {
    assert(
      this.phase === 'waiting' || this.phase === 'again',
      'a pass opens only a partition that is due'
    )
    this.phase = 'comparing'
    this.needsRecheck = false
    this.followsLogs = false
    this.hasOnlyNewWrites = catchesUp
    this.obstacle = ''
    this.#missing = ''
    this.unexplained.clear()
    this.passes++
  }

  endPass(dryRun: boolean): void {
    assert(this.phase === 'comparing', 'a pass ends only for an open partition')
    if (this.obstacle !== '') this.end('differs', this.obstacle)
    else if (dryRun && this.#shipped.differences > 0) this.end('differs', foundByDryRun)
    else this.phase = this.needsRecheck && !this.hasOnlyNewWrites ? 'again' : 'equal'
    if (this.phase === 'again') this.#reason = 'the partition kept changing'
  }

  endFill(): void {
    this.hasOnlyNewWrites = false
    if (this.phase === 'comparing') {
      this.needsRecheck = true
      this.mayFill = false
    }
    if (this.phase !== 'waiting') this.expectRows(0)
  }

  /** Leaves the partition to the next pass without using up an attempt. */
  defer(): void {
    if (this.phase !== 'comparing') return
    this.phase = 'waiting'
    this.deferrals++
  }

  restart(reason: string): void {
    if (this.phase === 'again' || this.phase === 'over') return
    this.#counters.restarts++
    this.phase = 'again'
    this.#reason = reason
  }

  /** Records that a listed row was not transferred. The next pass shows whether it changed or is unreadable. */
  miss(reason: string): void {
    this.needsRecheck = true
    this.hasOnlyNewWrites = false
    this.#missing = reason
  }

  giveUp(): void {
    if (this.#missing !== '') this.end('differs', this.#missing)
    else
      this.end('later', `left for the next session after ${attemptsMax} attempts: ${this.#reason}`)
  }

  end(verdict: PartitionOutcome['verdict'], reason = ''): void {
    this.phase = 'over'
    this.#verdict = verdict
    this.#reason = reason
    this.expectRows(0)
  }

  /** Records that the two sides together have at least this many keys in the partition. */
  noteCompared(keys: number): void {
    const further = Math.max(0, keys - this.#keysCompared)
    this.#keysCompared += further
    this.#counters.keysCompared += further
  }

  /** Counts keys only in the first pass that finds any, because later passes may find the same keys. */
  countDifferences(keys: number): void {
    if (keys > 0) this.#firstDifferencePass ||= this.passes
    if (this.#firstDifferencePass !== this.passes) return
    this.#shipped.differences += keys
    this.#counters.differences += keys
    this.noteCompared(this.#shipped.differences)
  }

  countFilled(rows: number): void {
    this.expectRows(Math.max(0, this.#rowsToFill - rows))
    this.#hasHandledAll ||= this.#leavesLeft + this.#rowsToFill === 0
    this.countDifferences(rows)
  }

  countSent(bytes: number): void {
    this.needsRecheck = true
    this.#shipped.rowsSent++
    this.#shipped.bytesSent += bytes
    this.#counters.rowsSent++
    this.#counters.dataBytesSent += bytes
  }

  countReceived(bytes: number): void {
    this.needsRecheck = true
    this.#shipped.rowsReceived++
    this.#shipped.bytesReceived += bytes
    this.#counters.rowsReceived++
    this.#counters.dataBytesReceived += bytes
  }

  countRefused(reason: string): void {
    this.#counters.refused++
    this.obstacle = `a row was refused: ${reason}`
  }

  /**
   * Counts the versions that were quarantined. The sender removes them before the next pass, unless its quarantine is
   * full.
   */
  countQuarantined(versions: number): void {
    this.#counters.quarantined += versions
    this.#firstQuarantinePass ||= this.passes
    if (this.#firstQuarantinePass === this.passes) return
    this.obstacle =
      'quarantined versions were shipped again: the quarantine of one replica may be full (see anneal quarantine)'
  }
}
