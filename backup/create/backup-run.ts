import type { BackupJobContext } from '../job-context.ts'
import type { KnownTargets } from '../known-targets.ts'
import type { TargetLock } from '../target/target-lock.ts'
import type { ClusterSource } from './cluster-source.ts'

/** What the operator may choose for a backup. Each flag is off by default. */
export interface BackupChoices {
  /** The retention rule. Default: all backups are kept. */
  readonly keep?: string
  /** Uses no pack of an earlier backup. */
  readonly full?: boolean
  /** Reads the backup back before it counts, and before retention deletes an older one for it. */
  readonly verify?: boolean
  /** Writes a backup that is marked as incomplete if nodes that it needs cannot be read. The job still fails. */
  readonly allowIncomplete?: boolean
  /** Accepts a target that has lost its backups. */
  readonly startAfresh?: boolean
}

/** One run of `createBackup`, once it holds the lock of the target. */
export interface BackupRun extends BackupJobContext {
  readonly source: ClusterSource
  readonly knownTargets: KnownTargets
  readonly choices: BackupChoices
  readonly lock: TargetLock
}
