import type { RandomSource } from '../../core/ports.ts'
import { backoffMs } from '../../core/waiting.ts'
import { amountThat } from '../../core/wording.ts'
import type { SessionOutcome } from '../anti-entropy/session-outcome.ts'
import { fullRoundIntervals } from './round-planner.ts'

interface RoomWaitOptions {
  readonly intervalMs: number
  readonly random: RandomSource
}

/** A wait lasts at least this many times as long as the session before it, because comparing a large replica can take hours. */
const waitPerSessionMin = 10

/**
 * The partitions that background repair leaves out with one peer, because they differed while one of the two disks was full.
 * They are compared again after an exponential backoff, because the full disk may have missed a delete.
 */
export class RoomWait {
  /** See `RepairPeer.fullDisks`. */
  fullDisks: string | null = null
  readonly #options: RoomWaitOptions
  readonly #partitions = new Set<number>()
  /** The number of waits since the last reset. */
  #waits = 0
  #untilMs = 0
  #sessionStartedMs = 0

  constructor(options: RoomWaitOptions) {
    this.#options = options
  }

  has(partition: number): boolean {
    return this.#partitions.has(partition)
  }

  /** Makes the partitions due at once, and lets the backoff begin anew. */
  reset(fullDisks: string | null): void {
    this.fullDisks = fullDisks
    this.#waits = 0
    this.#untilMs = 0
  }

  /** Removes and returns the partitions if their wait is over. */
  takeDue(nowMs: number): number[] {
    if (nowMs < this.#untilMs) return []
    const due = [...this.#partitions]
    this.#partitions.clear()
    return due
  }

  sessionStarted(nowMs: number): void {
    this.#sessionStartedMs = nowMs
  }

  /** Returns the partitions of the session that wait from now on. */
  sessionEnded({ partitions }: SessionOutcome, nowMs: number): number[] {
    const differing = [...partitions.keys()].filter(
      (id) => partitions.get(id)?.verdict === 'differs'
    )
    if (this.fullDisks === null || differing.length === 0) return []
    const { intervalMs, random } = this.#options
    if (this.#partitions.size === 0) {
      const limits = { minMs: intervalMs, maxMs: fullRoundIntervals * intervalMs }
      this.#untilMs = nowMs + backoffMs(++this.#waits, limits, random)
    }
    const sessionMs = nowMs - this.#sessionStartedMs
    this.#untilMs = Math.max(this.#untilMs, nowMs + waitPerSessionMin * sessionMs)
    for (const partition of differing) this.#partitions.add(partition)
    return differing
  }

  /** Explains the wait to operators. Returns null if no partition waits. */
  describe(nowMs: number): string | null {
    if (this.#partitions.size === 0) return null
    const waiting = amountThat(this.#partitions.size, 'partition', 'waits', 'wait')
    const seconds = Math.ceil((this.#untilMs - nowMs) / 1000)
    return `${this.fullDisks}, so ${waiting} for room; next try in ${seconds} s`
  }
}
