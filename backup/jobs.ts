import { AnnealError } from '../core/errors.ts'
import type { Log } from '../core/ports.ts'
import { type Access, openArchive } from './access.ts'
import type { ClusterSource } from './create/cluster-source.ts'
import { createBackup } from './create/create-backup.ts'
import { checkKeepRule } from './create/keep-rule.ts'
import type { Archive } from './format/pack.ts'
import { type Action, Job } from './job.ts'
import { type BackupList, listBackups } from './read/list-backups.ts'
import type { Courtesy } from './read/read-backup.ts'
import { type Destination, Restore, type RestoreRequest } from './read/restore-backup.ts'
import { verifyBackups } from './read/verify-backups.ts'
import { type Environment, s3AccessOf } from './target/s3-access.ts'

export interface JobsOptions {
  readonly courtesy: Courtesy
  readonly settings: { readonly target: string | null; readonly key: string | null }
  readonly environment: Environment
  readonly source: ClusterSource
  readonly destination: Destination
  readonly log: Log
  /** Called when a job starts and when it ends. */
  readonly onChange: (job: Job) => void
}

/** Omitted fields default to the node's settings and environment. */
export interface JobRequest extends Partial<Access> {
  readonly maxBytesPerSecond?: number
}

export interface CreateRequest extends JobRequest {
  readonly keep?: string
  readonly full?: boolean
  readonly verify?: boolean
}

const runningMax = 8
const rememberedMax = 64
const listTimeoutMs = 120_000

/** The backups, checks and restores that run on this node. A job outlives the request that started it. */
export class Jobs {
  failures = 0
  readonly #options: JobsOptions
  /** Oldest first, each with the promise of its end. */
  readonly #jobs = new Map<string, { readonly job: Job; readonly ended: Promise<void> }>()
  #isClosed = false

  constructor(options: JobsOptions) {
    this.#options = options
  }

  get all(): readonly Job[] {
    return [...this.#jobs.values()].map(({ job }) => job)
  }

  /** Errors: `not_found`. */
  get(id: string): Job {
    const job = this.#jobs.get(id)?.job
    if (job !== undefined) return job
    const message = 'this node has no such job: it has restarted since, or another node runs it'
    throw new AnnealError('not_found', message)
  }

  async ended(job: Job): Promise<Job> {
    await this.#jobs.get(job.id)?.ended
    return job
  }

  /** Errors, also of `verify` and `restore`: `bad_parameter`, `overloaded`, `not_ready`. */
  create(request: CreateRequest): Job {
    const { keep = null, full = false, verify = false } = request
    if (keep !== null) checkKeepRule(keep)
    const { source, courtesy } = this.#options
    return this.#start('create', request, (archive, job) =>
      createBackup({ archive, job, courtesy, source, keep, full, verify })
    )
  }

  verify(request: JobRequest & Pick<RestoreRequest, 'backup'>): Job {
    const { courtesy } = this.#options
    return this.#start('verify', request, (archive, job) =>
      verifyBackups({ archive, job, courtesy }, request.backup)
    )
  }

  restore(request: JobRequest & RestoreRequest): Job {
    const { courtesy, destination } = this.#options
    if (request.into !== undefined && request.bucket === undefined) {
      throw new AnnealError('bad_parameter', 'into needs bucket, the one bucket to restore')
    }
    const earlier = this.all.filter(({ action }) => action === 'restore')
    return this.#start('restore', request, async (archive, job) => {
      // Two restores at once could each give a key its siblings.
      job.reason = 'an earlier restore is still running on this node'
      while (earlier.some(({ state }) => state === 'running')) await job.sleep(100)
      await new Restore({ archive, job, courtesy }, destination, request).run()
    })
  }

  /** Errors: `bad_parameter`, `backup_failed`. */
  list(request: JobRequest): Promise<BackupList> {
    return listBackups(this.#open(request, AbortSignal.timeout(listTimeoutMs)))
  }

  /** Cancels all jobs and waits for them. */
  async close(): Promise<void> {
    this.#isClosed = true
    for (const job of this.all) job.cancel('the node is stopping; run the command again')
    await Promise.all(this.all.map((job) => this.ended(job)))
  }

  #open(request: JobRequest, signal: AbortSignal): Archive {
    const { settings, environment } = this.#options
    const { target = settings.target, key = settings.key } = request
    // The request's credentials and the node's are never mixed, or a request could send the node's to its own endpoint.
    const s3 = request.s3 ?? s3AccessOf(environment)
    if (target === null) {
      throw new AnnealError('bad_parameter', 'give a target, or set backup.target on the node')
    }
    return openArchive({ target, ...(key !== null && { key }), ...(s3 && { s3 }) }, signal)
  }

  #start(action: Action, request: JobRequest, work: (archive: Archive, job: Job) => Promise<void>) {
    const { log, onChange } = this.#options
    if (this.#isClosed) throw new AnnealError('not_ready', 'this node is stopping; use another one')
    if (this.all.filter(({ state }) => state === 'running').length >= runningMax) {
      throw new AnnealError(
        'overloaded',
        `${runningMax} backup jobs run on this node; wait for one`
      )
    }
    const job = new Job(action, request.maxBytesPerSecond)
    const archive = this.#open(request, job.signal)
    job.target = archive.target.name
    log.info({ job: job.id, target: job.target }, `backup ${action} started`)
    onChange(job)
    const ended = job
      .run(() => work(archive, job))
      .then(() => {
        const { id, target, backup, state, reason, counts } = job
        const fields = { job: id, target, backup, reason, ...counts }
        log[state === 'failed' ? 'error' : 'info'](fields, `backup ${action} ${state}`)
        if (state === 'failed') this.failures++
        onChange(job)
      })
    this.#jobs.set(job.id, { job, ended })
    const oldest = this.all.find(({ state }) => state !== 'running')
    if (this.#jobs.size > rememberedMax && oldest !== undefined) this.#jobs.delete(oldest.id)
    return job
  }
}
