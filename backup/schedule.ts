import { messageOf } from '../core/errors.ts'
import type { Clock, Log, TimerHandle, Timers } from '../core/ports.ts'

/**
 * The two series of backup times. `latest` counts every complete backup, and `scheduled` only the backups that the
 * schedule started.
 */
export type BackupSeries = 'latest' | 'scheduled'

/** When each node began its last complete backup. All nodes share these times. */
export interface BackupTimes {
  of(series: BackupSeries): readonly number[]
  /** Replaces the time of this node. Resolves once the reachable nodes have it. */
  set(series: BackupSeries, startedMs: number): Promise<void>
  /** Fetches the times that the reachable nodes know. */
  refresh(): Promise<void>
}

export interface ScheduleState {
  readonly hasSchedule: boolean
  readonly isRunning: boolean
}

export interface ScheduleOptions {
  readonly selfId: string
  readonly clock: Clock
  readonly timers: Timers
  readonly log: Log
  /** Null if this node has no schedule. `at` is a time of day in UTC, such as 02:00. */
  readonly plan: { readonly intervalMs: number; readonly at: string } | null
  /** Whether this node serves a cluster that holds data. */
  readonly canRun: () => boolean
  /** Writes a backup, and resolves with whether it is complete. */
  readonly run: () => Promise<boolean>
  readonly peers: () => readonly string[]
  /** Resolves with null if the peer does not answer. */
  readonly ask: (peer: string) => Promise<ScheduleState | null>
  readonly times: BackupTimes
}

const checkEveryMsMax = 10_000
const retryMsMax = 300_000
/**
 * How far a recorded time may be ahead of this node's clock. A later one comes from a wrong clock, and would stop the
 * schedule and silence the alert.
 */
export const aheadMsMax = 60_000

/**
 * Knows when the cluster was last backed up, and starts the scheduled backups. When a
 * backup is due, the reachable node with a schedule and the lowest id runs it. If nodes that cannot reach each other
 * both do, the lock of the target makes them take turns.
 */
export class Schedule {
  readonly #options: ScheduleOptions
  readonly #startedMs: number
  #isRunning = false
  #isClosed = false
  #timer: TimerHandle | null = null

  constructor(options: ScheduleOptions) {
    this.#options = options
    this.#startedMs = options.clock.monotonic()
  }

  /** The time since the latest complete backup began. Without one, the uptime if there is a schedule, or else null. */
  get ageMs(): number | null {
    const { clock, plan } = this.#options
    const sinceMs = this.#lastMs('latest')
    if (sinceMs > 0) return Math.max(0, clock.now() - sinceMs)
    return plan === null ? null : clock.monotonic() - this.#startedMs
  }

  start(): void {
    this.#checkLater(0)
  }

  close(): void {
    this.#isClosed = true
    this.#options.timers.clear(this.#timer)
  }

  /** Records a complete backup that took this long, and tells all peers. */
  record(durationMs: number): Promise<void> {
    const { times, clock } = this.#options
    return times.set('latest', clock.now() - durationMs)
  }

  get state(): ScheduleState {
    const { plan, canRun } = this.#options
    return { hasSchedule: plan !== null && canRun(), isRunning: this.#isRunning }
  }

  get #isDue(): boolean {
    const { plan, clock, canRun } = this.#options
    if (plan === null || !canRun()) return false
    const [hours = 0, minutes = 0] = plan.at.split(':').map(Number)
    const nowMs = clock.now()
    const dueMs = nowMs - ((nowMs - (hours * 60 + minutes) * 60_000) % plan.intervalMs)
    return this.#lastMs('scheduled') < dueMs
  }

  /** Returns when the latest backup of the series began, or 0 if there is none. */
  #lastMs(series: BackupSeries): number {
    const { times, clock } = this.#options
    return Math.max(0, ...times.of(series).filter((timeMs) => timeMs <= clock.now() + aheadMsMax))
  }

  #checkLater(delayMs: number): void {
    const { plan, timers, log } = this.#options
    if (plan === null || this.#isClosed) return
    const usualMs = Math.min(checkEveryMsMax, plan.intervalMs / 10)
    const check = async () => {
      const isFine = await this.#check().catch((thrown: unknown) => {
        log.error({ reason: messageOf(thrown) }, 'the scheduled backup cannot start')
        return false
      })
      this.#checkLater(isFine ? 0 : Math.min(retryMsMax, plan.intervalMs))
    }
    this.#timer = timers.set(() => void check(), Math.max(delayMs, usualMs))
  }

  /** Runs a backup if one is due. Resolves with false if it has failed. */
  async #check(): Promise<boolean> {
    const { selfId, clock, run, peers, ask, times } = this.#options
    if (!this.#isDue) return true
    const isTurnOf = async (peer: string) => {
      const state = await ask(peer)
      return state !== null && (state.isRunning || (state.hasSchedule && peer < selfId))
    }
    if ((await Promise.all(peers().map(isTurnOf))).includes(true)) return true
    // The times are fetched after the states, because a peer may have finished the backup just before it answered.
    await times.refresh()
    if (!this.#isDue) return true
    const startedMs = clock.now()
    this.#isRunning = true
    try {
      if (!(await run())) return false
      await Promise.all([times.set('latest', startedMs), times.set('scheduled', startedMs)])
      return true
    } finally {
      this.#isRunning = false
    }
  }
}
