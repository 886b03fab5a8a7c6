import { messageOf } from '../core/errors.ts'
import { RateMeter } from '../core/rate-meter.ts'
import { RecentRate } from '../core/recent-rate.ts'
import { createSleeper, type Sleeper } from '../core/waiting.ts'
import { isoTime, optionalIsoTime } from '../core/wording.ts'
import type { Archive } from './format/archive.ts'
import type { BackupPorts } from './ports.ts'

export type Action = 'create' | 'verify' | 'restore'

/**
 * The phases of a job. In `waiting`, another run holds the target, or the lease of restores. In `cleaning`, the job deletes what retention does
 * not keep.
 */
type JobPhase = 'waiting' | 'copying' | 'cleaning' | 'checking' | 'restoring'

type JobState = 'running' | 'done' | 'failed' | 'cancelled'

/** What a job has done so far. The API shows all counts for every action. */
interface JobCounts {
  /** The rows of the backup, including tombstones. */
  rows: number
  /** The rows that a create has written to the target. */
  rowsSent: number
  /** The bytes that were written to the target, or read from it. */
  bytes: number
  /** The keys that have a value. A restore counts only those that were requested. */
  keys: number
  /** The keys that a restore has written. */
  restored: number
  /** The keys for which a restore had nothing to write, or which the run that it continues has written. */
  skipped: number
  /** The keys that the cluster has refused. */
  failed: number
  /** The requested values that had expired when the restore began. */
  expired: number
}

/** A job as the HTTP API and the command line show it. */
export interface JobStatus extends Readonly<JobCounts> {
  readonly id: string
  readonly action: Action
  readonly state: JobState
  readonly phase: JobPhase
  readonly target: string
  readonly backup: string | null
  readonly reason: string | null
  readonly startedAt: string
  readonly finishedAt: string | null
  /** The completed fraction of the phase. */
  readonly progress: number
  /** The estimated time until the phase ends. */
  readonly etaSeconds: number | null
  readonly removed: string[]
  readonly problems: string[]
  readonly notes: string[]
}

/** The most problems that a job keeps, and the most notes. */
const linesMax = 100
/** A timer cannot wait for less. The rate limit adds a shorter wait to the next one. */
const sleepMsMin = 1
/** The clock of the node that has a write may be this much slower by its deadline. */
const driftMsMax = 200
/** The status shows the progress in thousandths. */
const progressSteps = 1000

/** One create, verify or restore: its progress, its outcome, and the means to stop it. */
export class Job {
  readonly id: string
  readonly action: Action
  readonly target: string
  readonly ports: BackupPorts
  readonly startedMs: number
  readonly bytesPerSecondMax: number
  /** The id of the backup, once it is known. A create sets it when the manifest is written. */
  backup: string | null = null
  /** Why the job waits, or why it has failed or was cancelled. */
  reason: string | null = null
  readonly counts: JobCounts = {
    rows: 0,
    rowsSent: 0,
    bytes: 0,
    keys: 0,
    restored: 0,
    skipped: 0,
    failed: 0,
    expired: 0
  }
  /** The bytes that have counted against the rate limit. */
  pacedBytes = 0
  /** The ids of the backups that retention has deleted. */
  readonly removed: string[] = []
  readonly #problems = new Set<string>()
  readonly #notes = new Set<string>()
  readonly #stopping: AbortController
  readonly #rateLimit: RateMeter
  /** A cancel closes the first sleeper, and the stop of the node closes both. */
  readonly #sleeps: Sleeper
  readonly #lastingSleeps: Sleeper
  /** The completed fraction of the phase. */
  #fraction = 0
  #state: JobState = 'running'
  #phase: JobPhase = 'waiting'
  #rate: RecentRate
  #isInterrupted = false
  #finishedMs: number | null = null

  /** `stopping` is the controller whose signal the archive was opened with. `cancel` aborts it. */
  constructor(
    action: Action,
    { target, ports }: Archive,
    stopping: AbortController,
    bytesPerSecondMax = Infinity
  ) {
    this.id = ports.random.bytes(8).toHex()
    this.action = action
    this.target = target.name
    this.ports = ports
    this.startedMs = ports.clock.now()
    this.#stopping = stopping
    this.bytesPerSecondMax = bytesPerSecondMax
    this.#rateLimit = new RateMeter(bytesPerSecondMax, 0)
    this.#rate = new RecentRate(ports.clock)
    this.#sleeps = createSleeper(ports.timers)
    this.#lastingSleeps = createSleeper(ports.timers)
    stopping.signal.addEventListener('abort', this.#sleeps.close)
  }

  nowMs(): number {
    return this.ports.clock.now()
  }

  get isInterrupted(): boolean {
    return this.#isInterrupted
  }

  get signal(): AbortSignal {
    return this.#stopping.signal
  }

  get state(): JobState {
    return this.#state
  }

  /** Runs the work and records how it ended. Never rejects. */
  async run(work: () => Promise<void>): Promise<void> {
    try {
      await work()
      this.#state = 'done'
      this.#fraction = 1
      this.reason = null
    } catch (thrown) {
      this.#state = this.signal.aborted ? 'cancelled' : 'failed'
      this.reason = messageOf(this.signal.aborted ? this.signal.reason : thrown)
      if (this.#phase === 'restoring') this.reason += `; ${this.#restoredSoFar}`
    }
    this.#finishedMs = this.nowMs()
  }

  get #restoredSoFar(): string {
    const { keys, restored, skipped, failed } = this.counts
    if (this.#state === 'failed' && keys > 0 && restored + skipped + failed === keys)
      return `the other ${restored + skipped} keys are done`
    return `the restore is incomplete (${restored} of ${keys} keys were written), and can be run again with --backup ${this.backup}`
  }

  /** Asks the work to stop. The state changes once it has stopped. */
  cancel(reason: string): void {
    this.#stopping.abort(reason)
  }

  /** Cancels the job because its node is stopping. The job then keeps what the next run can use. */
  interrupt(): void {
    this.#isInterrupted = true
    this.#lastingSleeps.close()
    this.cancel('the node is stopping; run the command again')
  }

  /** Begins a phase, whose progress starts at 0. */
  enter(phase: JobPhase): void {
    this.#phase = phase
    this.#rate = new RecentRate(this.ports.clock)
    this.advance(0)
    this.reason = null
  }

  /** Records the completed fraction of the phase. */
  advance(fraction: number): void {
    this.#fraction = fraction
    this.#rate.observe(fraction)
  }

  /** Records a damaged file or a key that was not restored. */
  problem(line: string): void {
    if (this.#problems.size < linesMax) this.#problems.add(line)
  }

  /** Records something that the operator should know, although the job may succeed. */
  note(line: string): void {
    if (this.#notes.size < linesMax) this.#notes.add(line)
  }

  /** Waits as long as the rate limit requires for these bytes. Rejects once the job is cancelled. */
  async pace(bytes: number): Promise<void> {
    this.signal.throwIfAborted()
    const waitMs = this.charge(bytes)
    if (waitMs > sleepMsMin) await this.sleep(waitMs)
  }

  /** Counts bytes against the rate limit, and returns the milliseconds until it allows more. */
  charge(bytes: number): number {
    this.pacedBytes += bytes
    return this.#rateLimit.take(bytes, this.ports.clock.monotonic())
  }

  /** Resolves after `ms`. Rejects as soon as the job is cancelled. */
  async sleep(ms: number): Promise<void> {
    this.signal.throwIfAborted()
    await this.#sleeps.sleep(ms)
    this.signal.throwIfAborted()
  }

  /** Waits until a write whose outcome is unknown can no longer start. `untilMs` is its monotonic deadline. A cancel does not end this wait. */
  outlast(untilMs: number): Promise<void> {
    return this.#lastingSleeps.sleep(untilMs + driftMsMax - this.ports.clock.monotonic())
  }

  status(): JobStatus {
    const { id, action, target, backup, reason, state, counts } = this
    const fraction = this.#fraction
    const perSecond = state === 'running' ? this.#rate.perSecond : 0
    return {
      id,
      action,
      state,
      phase: this.#phase,
      target,
      backup,
      reason,
      startedAt: isoTime(this.startedMs),
      finishedAt: optionalIsoTime(this.#finishedMs),
      progress: Math.floor(fraction * progressSteps) / progressSteps,
      etaSeconds: perSecond > 0 ? Math.ceil((1 - fraction) / perSecond) : null,
      rows: counts.rows,
      rowsSent: counts.rowsSent,
      bytes: counts.bytes,
      keys: counts.keys,
      restored: counts.restored,
      skipped: counts.skipped,
      failed: counts.failed,
      expired: counts.expired,
      removed: [...this.removed],
      problems: [...this.#problems],
      notes: [...this.#notes]
    }
  }
}
