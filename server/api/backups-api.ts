import type { JobStatus } from '../../backup/job.ts'
import type {
  CreateBackupRequest,
  ReadBackupRequest,
  RestoreBackupRequest
} from '../../backup/jobs.ts'
import type { BackupList } from '../../backup/read/list-backups.ts'
import type { RestoreRequest } from '../../backup/read/restore-order.ts'

/** Starts, shows and cancels the backup jobs of this node. A call that starts a job returns at once with its first status. */
export interface BackupsApi {
  /** Errors: `not_ready`, `overloaded`. */
  create(request: CreateBackupRequest): JobStatus
  /** Errors: `overloaded`. */
  verify(request: ReadBackupRequest & Pick<RestoreRequest, 'backup'>): JobStatus
  /** Errors: `bad_key` for the name in `into`, `not_ready`, `overloaded`. */
  restore(request: RestoreBackupRequest): JobStatus
  /** Lists the backups in a target. Errors: `backup_failed`, `overloaded`. */
  list(request: ReadBackupRequest): Promise<BackupList>
  recentJobs(): readonly JobStatus[]
  /** Errors: `not_found`. */
  describeJob(id: string): JobStatus
  /** Asks a job to stop. Does nothing if this node has no such job. */
  cancelJob(id: string): void
}
