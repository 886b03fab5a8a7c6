import { messageOf } from '../core/errors.ts'
import type { Clock, Log, TimerHandle, Timers } from '../core/ports.ts'
import type { BackupTimes } from '../server/peers/codec/frames.ts'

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
  readonly exchange: (peer: string, times: BackupTimes) => Promise<BackupTimes | null>
  readonly row: { read(): Buffer | null; write(content: Buffer): Promise<void> }
}

const checkEveryMsMax = 10_000
const retryMsMax = 300_000
/** A time further ahead comes from a wrong clock. It would stop the schedule and silence the alert. */
const aheadMsMax = 60_000

/**
 * Knows when the cluster was last backed up, and starts the scheduled backups. Nodes tell each other these times. When a
 * backup is due, the reachable node with a schedule and the lowest id runs it. If nodes that cannot reach each other
 * both do, the lock of the target makes them take turns.
 */
export class Schedule {
  readonly #options: ScheduleOptions
  readonly #startedMs: number
  #latestMs = 0
  #scheduledMs = 0
  #isRunning = false
  #isClosed = false
  #timer: TimerHandle | null = null

  constructor(options: ScheduleOptions) {
    this.#options = options
    this.#startedMs = options.clock.now()
    const row = options.row.read()
    if (row?.length !== 16) return
    this.#latestMs = row.readDoubleBE(0)
    this.#scheduledMs = row.readDoubleBE(8)
  }

  /** The time since the latest complete backup began. Without one, the uptime if there is a schedule, or else null. */
  get ageMs(): number | null {
    const { clock, plan } = this.#options
    const sinceMs = this.#believed(this.#latestMs) || (plan === null ? null : this.#startedMs)
    return sinceMs === null ? null : Math.max(0, clock.now() - sinceMs)
  }

  start(): void {
    this.#checkLater(0)
  }

  close(): void {
    this.#isClosed = true
    if (this.#timer !== null) this.#options.timers.clear(this.#timer)
  }

  /** Records a complete backup that took this long, and tells all peers. */
  async record(durationMs: number): Promise<void> {
    this.#learn({ latestMs: this.#options.clock.now() - durationMs, scheduledMs: 0 })
    await this.#exchangeWithAll()
  }

  /** Tells a peer that has come up, and may have missed a backup. */
  greet(peer: string): void {
    if (this.#latestMs > 0) void this.#exchangeWith(peer)
  }

  answer(times: Omit<BackupTimes, 'kind'>): BackupTimes {
    this.#learn(times)
    return this.#times
  }

  get #times(): BackupTimes {
    const { plan, canRun } = this.#options
    return {
      kind: 'backupTimes',
      latestMs: this.#latestMs,
      scheduledMs: this.#scheduledMs,
      hasSchedule: plan !== null && canRun(),
      isRunning: this.#isRunning
    }
  }

  get #isDue(): boolean {
    const { plan, clock, canRun } = this.#options
    if (plan === null || !canRun()) return false
    const [hours = 0, minutes = 0] = plan.at.split(':').map(Number)
    const nowMs = clock.now()
    const dueMs = nowMs - ((nowMs - (hours * 60 + minutes) * 60_000) % plan.intervalMs)
    return this.#believed(this.#scheduledMs) < dueMs
  }

  #believed(timeMs: number): number {
    return timeMs <= this.#options.clock.now() + aheadMsMax ? timeMs : 0
  }

  #learn(times: Pick<BackupTimes, 'latestMs' | 'scheduledMs'>): void {
    const later = (a: number, b: number) => Math.max(this.#believed(a), this.#believed(b))
    const latestMs = later(this.#latestMs, times.latestMs)
    const scheduledMs = later(this.#scheduledMs, times.scheduledMs)
    if (latestMs === this.#latestMs && scheduledMs === this.#scheduledMs) return
    this.#latestMs = latestMs
    this.#scheduledMs = scheduledMs
    const row = Buffer.alloc(16)
    row.writeDoubleBE(latestMs, 0)
    row.writeDoubleBE(scheduledMs, 8)
    // The peers know the times too.
    this.#options.row.write(row).catch(() => {})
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

  /** Resolves with false if a backup has failed. */
  async #check(): Promise<boolean> {
    const { selfId, clock, run } = this.#options
    if (!this.#isDue) return true
    const answers = await this.#exchangeWithAll()
    const isOthersTurn = answers.some(
      ([peer, times]) => times?.isRunning || (times?.hasSchedule && peer < selfId)
    )
    if (isOthersTurn || !this.#isDue) return true
    const startedMs = clock.now()
    this.#isRunning = true
    try {
      if (!(await run())) return false
      this.#learn({ latestMs: startedMs, scheduledMs: startedMs })
      await this.#exchangeWithAll()
      return true
    } finally {
      this.#isRunning = false
    }
  }

  #exchangeWithAll() {
    const ask = async (peer: string) => [peer, await this.#exchangeWith(peer)] as const
    return Promise.all(this.#options.peers().map(ask))
  }

  async #exchangeWith(peer: string): Promise<BackupTimes | null> {
    const times = await this.#options.exchange(peer, this.#times)
    if (times !== null) this.#learn(times)
    return times
  }
}
