import { inlineValueBytesMax, leavesPerPartition } from '../../core/limits.ts'
import type { Clock } from '../../core/ports.ts'
import type { MerkleTrees } from '../../storage/merkle/merkle-trees.ts'
import type { TreeKeeper } from '../../storage/merkle/tree-keeper.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { Governor } from '../pacing/governor.ts'

export interface PeriodicScrubOptions {
  readonly store: Pick<Store, 'readMeta' | 'writeMeta'>
  readonly trees: Pick<MerkleTrees, 'partitions' | 'keysIn'>
  readonly keeper: Pick<TreeKeeper, 'scrubFrom'>
  readonly governor: Pick<Governor, 'pace'>
  readonly clock: Clock
  /** False while the disk is nearly full. The scrub then does not record its position. */
  readonly acceptsWrites: () => boolean
  readonly pollMs: number
  /** The longest time from the start of one pass to the start of the next. 0 turns the scrub off. */
  readonly periodMs: number
  /** `repair.intervalMs`, the unit of the sleep after a pass. */
  readonly intervalMs: number
}

/** The least rate, at which a small database is done long before the period ends. It costs about a hundredth of a core. */
const rowsPerMsMin = 1
/** Large values lower that rate to this. At 1,000 values of 100 KB a second, the scrub would compete with the clients. */
const bytesPerMsUnhurried = inlineValueBytesMax
/** After a pass, the scrub sleeps one interval for this many rows, so that a small database is not reread endlessly. */
const rowsPerIntervalOfSleep = 500
/** The scrub aims to finish within this part of the period. The rest absorbs the governor's pauses. */
const plannedShare = 0.8
/** With small values, a step and its sleep last less than half a second, so the timer is not held back like the poll of an idle node. */
const rowsPerStep = 400
/** Timers overflow after 24 days. */
const sleepMsMax = 14 * 24 * 3_600_000
const recordEveryMs = 60_000
const recordName = 'scrub'
/** The record holds the next leaf in 4 bytes, and the milliseconds that the pass has taken in 6. */
const recordBytes = 10

/**
 * Rereads all rows once in a period, at the rate that the remaining rows and the remaining time require. The governor's
 * bandwidth limits that rate. A pass continues after a restart.
 */
export class PeriodicScrub {
  /** Since the node started. `leaves` counts the faulty ones. */
  readonly counters = { rows: 0, leaves: 0, rounds: 0 }
  readonly #options: PeriodicScrubOptions
  /** The next leaf, numbered across partitions. */
  #position = 0
  /** The monotonic time at which the pass began, not counting downtime. Null between passes. */
  #beganMs: number | null = null
  /** The time that the pass had taken when it was last recorded; 0 if it has no record. */
  #recordedMs = 0

  constructor(options: PeriodicScrubOptions) {
    this.#options = options
    const record = options.store.readMeta(recordName)
    if (record?.length !== recordBytes || record.readUInt32BE(0) >= this.#leafCount) return
    this.#position = record.readUInt32BE(0)
    this.#recordedMs = record.readUIntBE(4, 6)
  }

  /** The part of the ring that the current pass has covered, from 0 to 1. */
  get progress(): number {
    return this.#position / this.#leafCount
  }

  /** Scrubs the next rows, and resolves with the delay before the next step, in milliseconds. */
  readonly run = async (): Promise<number> => {
    const { keeper, governor, clock, pollMs, periodMs, intervalMs } = this.#options
    if (periodMs === 0 || governor.pace.state === 'paused') return pollMs
    const stepBeganMs = clock.monotonic()
    this.#beganMs ??= stepBeganMs - this.#recordedMs
    const { rows, bytes, faultyLeaves, next } = await keeper.scrubFrom(this.#position, rowsPerStep)
    const nowMs = clock.monotonic()
    const takenMs = nowMs - this.#beganMs
    this.counters.rows += rows
    this.counters.leaves += faultyLeaves
    this.#position = next ?? 0
    if (next === null) {
      this.counters.rounds++
      this.#beganMs = null
      if (this.#recordedMs > 0) await this.#record(0)
      const sleepMs = intervalMs * Math.max(1, this.#rowsLeft() / rowsPerIntervalOfSleep)
      return Math.max(pollMs, Math.min(sleepMs, periodMs - takenMs, sleepMsMax))
    }
    if (takenMs >= this.#recordedMs + recordEveryMs) await this.#record(takenMs)
    const requiredRate = this.#rowsLeft() / Math.max(1, periodMs * plannedShare - takenMs)
    const unhurriedMs = Math.max(rows / rowsPerMsMin, bytes / bytesPerMsUnhurried)
    const byPeriodMs = requiredRate > 0 ? Math.min(unhurriedMs, rows / requiredRate) : unhurriedMs
    const byBudgetMs = (1000 * bytes) / (governor.pace.bytesPerSecond || Infinity)
    return Math.max(0, Math.max(byPeriodMs, byBudgetMs) - (nowMs - stepBeganMs))
  }

  get #leafCount(): number {
    return this.#options.trees.partitions * leavesPerPartition
  }

  #rowsLeft(): number {
    const { trees } = this.#options
    const place = this.#position / leavesPerPartition
    let rows = -trees.keysIn(Math.floor(place)) * (place % 1)
    for (let partition = Math.floor(place); partition < trees.partitions; partition++) {
      rows += trees.keysIn(partition)
    }
    return rows
  }

  async #record(takenMs: number): Promise<void> {
    const { store, acceptsWrites } = this.#options
    this.#recordedMs = takenMs
    if (!acceptsWrites()) return
    const record = Buffer.alloc(recordBytes)
    record.writeUInt32BE(this.#position, 0)
    record.writeUIntBE(Math.floor(takenMs), 4, 6)
    await store.writeMeta(recordName, record)
  }
}
