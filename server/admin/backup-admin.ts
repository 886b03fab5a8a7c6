import type {
  CreateBackupRequest,
  Jobs,
  ReadBackupRequest,
  RestoreBackupRequest
} from '../../backup/jobs.ts'
import type { RestoreRequest } from '../../backup/read/restore-order.ts'
import type { BackupList, JobStatus } from '../../backup/schemas.ts'
import { notReady } from '../../core/errors.ts'
import { findById } from '../../core/lists.ts'
import type { BackupsApi } from '../api/backups-api.ts'

interface BackupAdminParts {
  readonly jobs: Jobs
  /** Returns why the node is not ready, or null if it is. */
  readonly unreadiness: () => string | null
  /** Errors: `bad_key`. */
  readonly checkBucketName: (bucket: string) => void
}

/** Runs the backup jobs that an operator requests. A job that reads or writes keys starts only on a ready node. */
export class BackupAdmin implements BackupsApi {
  readonly #parts: BackupAdminParts

  constructor(parts: BackupAdminParts) {
    this.#parts = parts
  }

  create(request: CreateBackupRequest): JobStatus {
    this.#checkReady()
    return this.#parts.jobs.create(request).status()
  }

  verify(request: ReadBackupRequest & Pick<RestoreRequest, 'backup'>): JobStatus {
    return this.#parts.jobs.verify(request).status()
  }

  restore(request: RestoreBackupRequest): JobStatus {
    if (request.into !== undefined) this.#parts.checkBucketName(request.into)
    this.#checkReady()
    return this.#parts.jobs.restore(request).status()
  }

  list(request: ReadBackupRequest): Promise<BackupList> {
    return this.#parts.jobs.list(request)
  }

  recentJobs(): readonly JobStatus[] {
    return this.#parts.jobs.all.map((job) => job.status())
  }

  describeJob(id: string): JobStatus {
    return this.#parts.jobs.get(id).status()
  }

  cancelJob(id: string): void {
    findById(this.#parts.jobs.all, id)?.cancel('it was cancelled')
  }

  #checkReady(): void {
    const why = this.#parts.unreadiness()
    if (why !== null) throw notReady(`this node is not ready (${why})`)
  }
}
