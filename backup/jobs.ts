import { AnnealError, notReady } from '../core/errors.ts'
import { findById } from '../core/lists.ts'
import type { Log } from '../core/ports.ts'
import type { BackupChoices } from './create/backup-run.ts'
import type { ClusterSource } from './create/cluster-source.ts'
import { createBackup } from './create/create-backup.ts'
import { checkNewBackupKey } from './create/new-backup-key.ts'
import { checkKeepRule } from './create/retention-rule.ts'
import { readCatalog } from './format/catalog.ts'
import { type Action, Job } from './job.ts'
import type { BackupJobContext, Courtesy } from './job-context.ts'
import { checkHasKey, checkMayBePlain, checkNotVanished } from './known-targets.ts'
import type { ArchiveAccess } from './open-archive.ts'
import { type ArchiveDefaults, openJobArchive } from './open-job-archive.ts'
import type { Destination } from './read/destination.ts'
import { type BackupList, listBackups } from './read/list-backups.ts'
import { restoreBackup } from './read/restore.ts'
import { isLeaseClaimed, RestoreLease } from './read/restore-lease.ts'
import type { RestoreRequest } from './read/restore-order.ts'
import type { RestoreMembers } from './read/shared-passes.ts'
import { verifyBackups } from './read/verify-backups.ts'
import { pinMs, readPins, unfinishedIn } from './target/pins.ts'
import { backupFailed } from './target/target.ts'

/** What the jobs need from their node. */
export interface JobsOptions extends ArchiveDefaults {
  readonly courtesy: Courtesy
  readonly source: ClusterSource
  readonly destination: Destination
  readonly members: RestoreMembers
  readonly log: Log
  /** The absolute path of the directory that holds the data of this node's host. */
  readonly dataDirectory: string
  /** The name of a file that shows a data directory of any other node on this machine. */
  readonly dataMarker: string
  /** Called when a job starts and when it ends. */
  readonly onChange: (job: Job) => void
}

/** The fields that all requests share. Omitted fields default to the node's settings and environment. */
interface JobRequest extends Partial<ArchiveAccess> {
  readonly maxBytesPerSecond?: number
}

export interface ReadBackupRequest extends JobRequest {
  /** Reads backups that have no key, although the node or the request has one. */
  readonly unencrypted?: boolean
}

export interface CreateBackupRequest extends JobRequest, BackupChoices {
  /** Writes a plain backup, although the node or the cluster has a key. */
  readonly unencrypted?: boolean
}

export interface RestoreBackupRequest extends ReadBackupRequest, Omit<RestoreRequest, 'onlyKey'> {
  /** The key of the encryption. In a restore, `key` names the one key to restore. */
  readonly encryptionKey?: string
}

const runningMax = 8
const listingsMax = 4
const rememberedMax = 64
const listTimeoutMs = 120_000
const restorePollMs = 100

/** The backups, checks and restores that run on this node. A job outlives the request that started it. */
export class Jobs {
  readonly #options: JobsOptions
  /** The jobs, oldest first, each with the promise of its end. */
  readonly #jobs = new Map<Job, Promise<void>>()
  #failures = 0
  /** The calls of `list` that are running. */
  #listings = 0
  #isClosed = false

  constructor(options: JobsOptions) {
    this.#options = options
  }

  /** The number of jobs that have failed since the node started. */
  get failures(): number {
    return this.#failures
  }

  /** The running and the recent jobs, oldest first. */
  get all(): readonly Job[] {
    return [...this.#jobs.keys()]
  }

  /** Whether any node is restoring, from whatever target, or was interrupted in that within the last hour. */
  get isRestoring(): boolean {
    const { members, destination } = this.#options
    return isLeaseClaimed(members.leases, destination.nowMs())
  }

  /** Returns the job with this id. Errors: `not_found`. */
  get(id: string): Job {
    const job = findById(this.all, id)
    if (job !== undefined) return job
    const message = 'this node has no such job: it has restarted since, or another node runs it'
    throw new AnnealError('not_found', message)
  }

  /** Resolves with the job once it has ended, whatever its outcome. */
  async ended(job: Job): Promise<Job> {
    await this.#jobs.get(job)
    return job
  }

  /** Starts a backup. Errors: `bad_parameter`, `overloaded`, `not_ready`. */
  create(request: CreateBackupRequest): Job {
    if (request.keep !== undefined) checkKeepRule(request.keep)
    const { source, knownTargets, dataDirectory, dataMarker, settings } = this.#options
    if (request.unencrypted && request.key !== undefined)
      throw new AnnealError('bad_parameter', 'give either a key or unencrypted, but not both')
    const key = request.unencrypted ? null : (request.key ?? settings.key)
    return this.#start('create', request, async (context) => {
      const { job, archive } = context
      // These refusals fail the job, so that the status shows why a scheduled backup is missing.
      if (key !== null) checkNewBackupKey(key)
      else if (!request.unencrypted) {
        // This node may have been down while another one got its key.
        await source.catchUp()
        checkMayBePlain(archive, knownTargets)
      }
      if (await archive.target.isInside?.(dataDirectory, dataMarker)) {
        throw backupFailed(
          `${job.target} is inside a node's data directory, so its backups would be lost with the data; choose a target on another disk or volume`
        )
      }
      return createBackup(context, { source, knownTargets }, request)
    })
  }

  /** Starts a check of one backup, or of all. Errors: as for `create`. */
  verify(request: ReadBackupRequest & Pick<RestoreRequest, 'backup'>): Job {
    return this.#start('verify', request, (context) => verifyBackups(context, request.backup))
  }

  /** Starts a restore, which waits for the earlier restores on this node. Errors: as for `create`. */
  restore(request: RestoreBackupRequest): Job {
    const { destination, source, members, settings } = this.#options
    const { key, encryptionKey, s3, target = settings.target ?? '', ...choices } = request
    if (request.bucket === undefined) {
      if (request.into !== undefined) throw needsBucket('into')
      if (key !== undefined)
        throw needsBucket('key', '; give the key of the encryption as encryptionKey')
    }
    if (key !== undefined && request.prefix !== undefined)
      throw new AnnealError('bad_parameter', 'give either key or prefix, but not both')
    const access = { ...request, key: encryptionKey || undefined }
    const earlier = this.all.filter(({ action }) => action === 'restore')
    return this.#start('restore', access, async (opened) => {
      const { job } = opened
      const lease = new RestoreLease(members.leases, job)
      job.reason = 'an earlier restore is still running on this node'
      while (earlier.some(isRunning)) await job.sleep(restorePollMs)
      const { isEncrypted } = opened.archive.envelope
      const secret = isEncrypted ? (access.key ?? settings.key ?? '') : undefined
      await restoreBackup(
        opened,
        { source, destination, members, lease, access: { target, s3, key: secret } },
        { ...choices, ...(key !== undefined && { onlyKey: key }) }
      )
    })
  }

  /** Lists the backups of a target. Errors: `bad_parameter`, `backup_failed`, `overloaded`. */
  async list(request: ReadBackupRequest): Promise<BackupList> {
    if (this.#listings >= listingsMax) {
      throw new AnnealError('overloaded', `this node is listing ${listingsMax} targets; retry`)
    }
    const { timers } = this.#options.ports
    const timeout = new AbortController()
    const archive = openJobArchive(this.#options, 'list', request, timeout.signal)
    const { name } = archive.target
    const timer = timers.set(() => timeout.abort(), listTimeoutMs)
    this.#listings++
    try {
      const listing = await listBackups(archive)
      const files = listing.backups.length + listing.problems.length
      checkNotVanished(name, this.#options.knownTargets.get(name), files)
      return listing
    } catch (thrown) {
      if (thrown !== timeout.signal.reason) throw thrown
      throw backupFailed(`listing ${name} takes too long; use --local`)
    } finally {
      timers.clear(timer)
      this.#listings--
    }
  }

  /**
   * Whether this cluster seems to replace a lost one, whose backups lie in the node's target: the target has only backups of
   * other clusters, and this one is empty or has not finished a restore. Errors: `backup_failed`.
   */
  async awaitsRestore(hasKeys: () => Promise<boolean>): Promise<boolean> {
    const { destination, knownTargets, members } = this.#options
    const archive = openJobArchive(this.#options, 'create', {}, new AbortController().signal)
    if (knownTargets.get(archive.target.name) !== null) return false
    const { backups } = await readCatalog(archive)
    const id = destination.clusterId()
    if (backups.length === 0 || backups.some(({ cluster }) => cluster.id === id)) return false
    // A restore writes its record and its pin before its first key. The pin lies in the target that it reads.
    if (!(await hasKeys())) return true
    const progress = members.progress()
    if (progress?.cursors.length && destination.nowMs() - progress.savedMs < pinMs) return true
    return unfinishedIn(await readPins(archive.target, destination.nowMs()), id).length > 0
  }

  /** Cancels all jobs and waits for them. */
  async close(): Promise<void> {
    this.#isClosed = true
    for (const job of this.all) job.interrupt()
    await Promise.all(this.#jobs.values())
  }

  #start(
    action: Action,
    request: ReadBackupRequest & Pick<BackupChoices, 'startAfresh'>,
    work: (context: BackupJobContext) => Promise<void>
  ): Job {
    const { log, onChange, knownTargets, courtesy, settings } = this.#options
    this.#checkRoomForJob()
    const stopping = new AbortController()
    const archive = openJobArchive(this.#options, action, request, stopping.signal)
    const job = new Job(action, archive, stopping, request.maxBytesPerSecond)
    if (action !== 'create' && !archive.envelope.isEncrypted && settings.key !== null) {
      job.note(
        'this target is read without the key, so its backups are not protected against forgery'
      )
    }
    log.info({ job: job.id, target: job.target }, `backup ${action} started`)
    onChange(job)
    const running = job.run(async () => {
      const isKeyWaived = request.unencrypted || (action === 'create' && request.startAfresh)
      if (!isKeyWaived) checkHasKey(archive, knownTargets.get(job.target))
      await work({ archive, job, courtesy })
    })
    const ended = running.then(() => this.#reportEnd(job))
    this.#jobs.set(job, ended)
    this.#forgetOldJob()
    return job
  }

  #checkRoomForJob(): void {
    if (this.#isClosed) throw notReady('this node is stopping; use another one')
    if (this.all.filter(isRunning).length < runningMax) return
    throw new AnnealError('overloaded', `${runningMax} backup jobs run on this node; wait for one`)
  }

  #reportEnd(job: Job): void {
    const { log, onChange } = this.#options
    const { id, action, target, backup, state, reason, counts } = job
    const level = state === 'failed' ? 'error' : 'info'
    log[level]({ job: id, target, backup, reason, ...counts }, `backup ${action} ${state}`)
    if (state === 'failed') this.#failures++
    onChange(job)
  }

  /** Forgets the oldest job that has ended, if the node remembers too many. */
  #forgetOldJob(): void {
    if (this.#jobs.size <= rememberedMax) return
    const oldest = this.all.find((job) => !isRunning(job))
    if (oldest !== undefined) this.#jobs.delete(oldest)
  }
}

function isRunning({ state }: Job): boolean {
  return state === 'running'
}

function needsBucket(field: string, advice = ''): AnnealError {
  return new AnnealError(
    'bad_parameter',
    `${field} needs bucket, the one bucket to restore${advice}`
  )
}
