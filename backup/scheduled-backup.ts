import type { Clock, Log } from '../core/ports.ts'
import type { Job } from './job.ts'
import type { Jobs } from './jobs.ts'

export interface ScheduledBackupOptions {
  readonly settings: {
    readonly intervalMs: number
    readonly keep: string | null
    readonly verify: boolean
  }
  readonly jobs: Jobs
  readonly clock: Clock
  readonly log: Log
  /** Whether any bucket of the cluster has a key. */
  readonly hasKeys: () => Promise<boolean>
}

/** Decides whether a backup that is due may be made, and with which options. `Schedule` decides when it is due, and on which node. */
export class ScheduledBackup {
  readonly #options: ScheduledBackupOptions
  #latest: Job | null = null

  constructor(options: ScheduledBackupOptions) {
    this.#options = options
  }

  /** Resolves with whether a complete backup was made. */
  async run(): Promise<boolean> {
    const { jobs, log, hasKeys } = this.#options
    const { keep, verify } = this.#options.settings
    // If the target cannot be read, the backup fails and says why.
    if (await jobs.awaitsRestore(hasKeys).catch(() => false)) {
      log.info(
        {},
        'the target has only backups of other clusters, so the scheduled backup waits until this cluster has keys and no restore is unfinished'
      )
      return false
    }
    if (jobs.isRestoring) {
      log.info(
        {},
        'the scheduled backup waits until the restore has ended, or for an hour if it was interrupted'
      )
      return false
    }
    // The first attempt of an interval may save an incomplete backup of the readable keys. A retry must be complete.
    const allowIncomplete = !this.#hasSavedIncomplete
    this.#latest = jobs.create({ verify, allowIncomplete, ...(keep !== null && { keep }) })
    return (await jobs.ended(this.#latest)).state === 'done'
  }

  /** Cancels the running backup if a restore has begun. A backup of a half-restored cluster would be the newest one, and lack keys. */
  giveWayToRestore(): void {
    if (this.#latest?.state === 'running' && this.#options.jobs.isRestoring)
      this.#latest.cancel('a restore has begun, so the scheduled backup is repeated after it')
  }

  get #hasSavedIncomplete(): boolean {
    const { jobs, clock, settings } = this.#options
    return jobs.all.some(
      (job) =>
        job.action === 'create' &&
        job.state === 'failed' &&
        job.backup !== null &&
        clock.now() - job.startedMs < settings.intervalMs
    )
  }
}
