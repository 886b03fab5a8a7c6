import { isDeepStrictEqual } from 'node:util'
import type { TimerHandle } from '../../core/ports.ts'
import type { Job } from '../job.ts'
import { backupFailed } from '../target/target.ts'
import { retryTransient } from './destination.ts'

/** One node's claim to the lease. */
export interface LeaseRecord {
  /** Rises with every write of the record. */
  readonly version: number
  readonly isClaimed: boolean
  /** The cluster's time at which the node last renewed the lease. A claim that has not won leaves it as it is. */
  readonly renewedMs: number
}

/** The records of the lease in the gossiped table, by node. Errors of the promises: `quorum_unavailable`. */
export interface LeaseTable {
  readonly selfId: string
  /** Returns the records that this node knows. */
  known(): ReadonlyMap<string, LeaseRecord>
  /** Resolves when this node knows all that a majority does. */
  fetch(): Promise<void>
  /** Resolves when a majority has the record on disk. */
  store(node: string, record: LeaseRecord): Promise<void>
}

/** The time for which a renewal counts, from its start. */
export const leaseMs = 15_000
const renewalMs = 2000
const pollMs = 1000
/** A claim that has not changed in this many polls has expired. The polls are counted, so that no leap of a clock shortens the wait. */
const pollsUntilExpired = leaseMs / pollMs + 1

/** The claim of an interrupted restore counts for this long, in which the operator may finish it. */
const interruptedMs = 3_600_000

/** Whether a restore is running at the cluster's time `nowMs`, or was just interrupted. A record's version is the time of its last write. */
export function isLeaseClaimed(table: Pick<LeaseTable, 'known'>, nowMs: number): boolean {
  const isRecent = ({ isClaimed, version }: LeaseRecord) =>
    isClaimed && Math.abs(nowMs - version) < interruptedMs
  return table.known().values().some(isRecent)
}

/**
 * Lets one restore at a time write, and only while it reaches a majority. See docs/internals/restore-lease.md. Without it:
 *
 * 1. The node of a restore is cut off, and the operator finishes the restore through another node.
 * 2. The applications start and write.
 * 3. The first node returns, and replaces their values with those of the backup.
 */
export class RestoreLease {
  readonly #table: LeaseTable
  readonly #job: Job
  /** The records when the operator asked for this restore. */
  readonly #atRequest: ReadonlyMap<string, LeaseRecord>
  /** Monotonic. */
  #untilMs = -Infinity
  #timer: TimerHandle | null = null

  /** Create it as soon as the request arrives, even if the job has to wait. */
  constructor(table: LeaseTable, job: Job) {
    this.#table = table
    this.#job = job
    this.#atRequest = table.known()
  }

  /** Returns the monotonic time before which a write must start. Errors: `backup_failed` once the lease has expired. */
  readonly writableUntilMs = (): number => {
    if (this.#isValid) return this.#untilMs
    throw backupFailed(
      `this node was paused or has reached no majority for ${leaseMs / 1000} seconds, so another one may have taken the restore over. If that one has finished, do not restore again`
    )
  }

  /** Takes the lease, runs `work`, and releases it. No write of `work` may start after its end. Errors: `backup_failed`, `quorum_unavailable`. */
  async hold(work: () => Promise<void>): Promise<void> {
    const job = this.#job
    await retryTransient(job, () => this.#acquire())
    try {
      this.#renewLater()
      // The record must show that this restore has run, before it writes anything.
      await retryTransient(job, () => this.#renew())
      await work()
    } finally {
      job.ports.timers.clear(this.#timer)
      // In the other cases, a member may still be writing, so the next restore must wait until the lease has expired.
      if (this.#isValid && !job.isInterrupted) await this.#release()
    }
  }

  get #isValid(): boolean {
    return this.#job.ports.clock.monotonic() < this.#untilMs
  }

  async #acquire(): Promise<void> {
    const { random } = this.#job.ports
    while (!(await this.#claim(await this.#awaitExpiry())))
      await this.#job.sleep(pollMs * random.fraction())
  }

  /** Resolves with the records, once each claim in them is released or has expired. */
  async #awaitExpiry(): Promise<ReadonlyMap<string, LeaseRecord>> {
    let records = this.#table.known()
    for (let polls = 0; ; polls++) {
      await this.#table.fetch()
      const before = records
      records = this.#table.known()
      this.#checkNoOtherHasRun(records)
      if (!isDeepStrictEqual(records, before)) polls = 0
      const [holder] = [...records].find(([, { isClaimed }]) => isClaimed) ?? []
      if (holder === undefined || polls === pollsUntilExpired) return records
      this.#job.reason = `a restore on node ${holder} has not ended, and its lease lasts up to ${leaseMs / 1000} seconds`
      await this.#job.sleep(pollMs)
    }
  }

  /** A restore does not wait for another node's, because the applications may start as soon as that one is done. */
  #checkNoOtherHasRun(records: ReadonlyMap<string, LeaseRecord>): void {
    for (const [node, { renewedMs }] of records) {
      const isNews =
        node !== this.#table.selfId && renewedMs !== this.#atRequest.get(node)?.renewedMs
      if (!isNews || renewedMs <= this.#job.startedMs) continue
      throw backupFailed(
        `node ${node} runs another restore, or has run one since this one was started; nothing was restored. Wait for its end, or run \`anneal backup cancel\` on that node`
      )
    }
  }

  /** Writes this node's claim, and then reads the others. So at least one of two nodes that claim at once sees the other, and gives way. */
  async #claim(expired: ReadonlyMap<string, LeaseRecord>): Promise<boolean> {
    const table = this.#table
    const untilMs = this.#job.ports.clock.monotonic() + leaseMs
    const others = (records: typeof expired) =>
      [...records].filter(([node]) => node !== table.selfId)
    let hasWon = false
    try {
      await this.#write({ isClaimed: true })
      await table.fetch()
      hasWon = isDeepStrictEqual(others(table.known()), others(expired))
    } finally {
      if (!hasWon) await this.#release()
    }
    if (!hasWon) return false
    this.#untilMs = untilMs
    for (const [node, record] of others(expired).filter(([, { isClaimed }]) => isClaimed))
      table
        .store(node, { ...record, version: record.version + 1, isClaimed: false })
        .catch(() => {})
    return true
  }

  /** A renewal counts only if it ends before the lease does. A later one may come after another node has read the record for the last time. */
  async #renew(): Promise<void> {
    this.writableUntilMs()
    const untilMs = this.#job.ports.clock.monotonic() + leaseMs
    await this.#write({ isClaimed: true, renewedMs: Math.floor(this.#job.nowMs()) })
    if (this.#isValid) this.#untilMs = Math.max(this.#untilMs, untilMs)
  }

  #renewLater(): void {
    this.#timer = this.#job.ports.timers.set(() => {
      this.#renewLater()
      this.#renew().catch(() => {})
    }, renewalMs)
  }

  /** If the release reaches no majority, the lease expires. */
  #release(): Promise<void> {
    return this.#write({ isClaimed: false }).catch(() => {})
  }

  #write(change: Pick<LeaseRecord, 'isClaimed'> & Partial<LeaseRecord>): Promise<void> {
    const { selfId } = this.#table
    const { version = 0, renewedMs = 0 } = this.#table.known().get(selfId) ?? {}
    // With the time, the version also exceeds those that a lost disk had.
    const next = Math.max(version + 1, Math.floor(this.#job.nowMs()))
    return this.#table.store(selfId, { version: next, renewedMs, ...change })
  }
}
