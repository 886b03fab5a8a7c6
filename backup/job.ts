import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../core/errors.ts'
import { RecentRate } from '../core/recent-rate.ts'
import { isoTime, optionalIsoTime } from '../core/wording.ts'

export type Action = 'create' | 'verify' | 'restore'

/**
 * The phases of a job. In `waiting`, another run holds the target. In `cleaning`, the job deletes what retention does
 * not keep.
 */
type JobPhase = 'waiting' | 'copying' | 'cleaning' | 'checking' | 'restoring'

const linesMax = 100
const clock = { monotonic: () => performance.now() }

/** One create, verify or restore: its progress, its outcome, and the means to stop it. */
export class Job {
  readonly id = randomBytes(8).toString('hex')
  readonly action: Action
  /** The cluster's time, if the job runs on a node. */
  readonly nowMs: () => number
  readonly startedMs: number
  target = ''
  /** The id of the backup, once it is known. A create sets it when the manifest is written. */
  backup: string | null = null
  /** Why the job waits. */
  reason: string | null = null
  /** The completed fraction of the phase. */
  fraction = 0
  readonly counts = {
    rows: 0,
    rowsSent: 0,
    bytes: 0,
    keys: 0,
    restored: 0,
    skipped: 0,
    failed: 0,
    expired: 0
  }
  readonly removed: string[] = []
  readonly #problems = new Set<string>()
  readonly #notes = new Set<string>()
  readonly #stopping = new AbortController()
  readonly #bytesPerSecondMax: number
  #paidUntilMs = 0
  #state: 'running' | 'done' | 'failed' | 'cancelled' = 'running'
  #phase: JobPhase = 'waiting'
  #rate = new RecentRate(clock)
  #finishedMs: number | null = null

  constructor(action: Action, nowMs: () => number, bytesPerSecondMax = Infinity) {
    this.action = action
    this.nowMs = nowMs
    this.startedMs = nowMs()
    this.#bytesPerSecondMax = bytesPerSecondMax
  }

  get signal(): AbortSignal {
    return this.#stopping.signal
  }

  get state() {
    return this.#state
  }

  /** Runs the work and records how it ended. Never rejects. */
  async run(work: () => Promise<void>): Promise<void> {
    try {
      await work()
      this.#state = 'done'
      this.fraction = 1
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

  cancel(reason: string): void {
    this.#stopping.abort(reason)
  }

  enter(phase: JobPhase): void {
    this.#phase = phase
    this.#rate = new RecentRate(clock)
    this.advance(0)
    this.reason = null
  }

  /** Records the completed fraction of the phase. */
  advance(fraction: number): void {
    this.fraction = fraction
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
    const nowMs = performance.now()
    this.#paidUntilMs =
      Math.max(this.#paidUntilMs, nowMs) + (1000 * bytes) / this.#bytesPerSecondMax
    if (this.#paidUntilMs > nowMs + 1) await this.sleep(this.#paidUntilMs - nowMs)
  }

  sleep(ms: number): Promise<void> {
    return sleep(ms, undefined, { signal: AbortSignal.any([this.signal]) })
  }

  status() {
    const { id, action, target, backup, reason, fraction, state } = this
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
      progress: Math.floor(fraction * 1000) / 1000,
      etaSeconds: perSecond > 0 ? Math.ceil((1 - fraction) / perSecond) : null,
      ...this.counts,
      removed: [...this.removed],
      problems: [...this.#problems],
      notes: [...this.#notes]
    }
  }
}

export type JobStatus = ReturnType<Job['status']>

/** Calls `work` for each item, several at a time. After a failure it starts no more, and waits for the rest. */
export async function forEachAtOnce<T>(
  items: IteratorObject<T>,
  concurrency: number,
  work: (item: T) => Promise<void>
): Promise<void> {
  const failures: unknown[] = []
  const worker = async () => {
    for (const item of items) {
      if (failures.length > 0) return
      await work(item).catch((thrown: unknown) => failures.push(thrown))
    }
  }
  await Promise.all(Array.from({ length: concurrency }, worker))
  if (failures.length > 0) throw failures[0]
}
