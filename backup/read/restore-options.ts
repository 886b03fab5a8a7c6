import type { ClusterSource } from '../create/cluster-source.ts'
import type { BackupJobContext } from './backup-reader.ts'
import type { Destination } from './destination.ts'

export interface RestoreRequest {
  /** An id or a number. Default: the newest. */
  readonly backup?: string
  readonly bucket?: string
  readonly prefix?: string
  /** Needs `bucket`. */
  readonly into?: string
  readonly ifAbsent?: boolean
  /** Makes the checks and the reads of a restore, and writes nothing. */
  readonly dryRun?: boolean
  /** Restores the intact part of a damaged backup. */
  readonly skipDamaged?: boolean
  /** Restores a backup that may lack acknowledged writes. */
  readonly allowIncomplete?: boolean
  /** Gives the saved properties also to buckets that are in use. */
  readonly properties?: boolean
  /** Also restores the values that have expired, with this time to live from now on; 0 for none. */
  readonly reviveSeconds?: number
}

export interface RestoreOptions extends BackupJobContext {
  readonly destination: Destination
  readonly source: ClusterSource
  readonly request: RestoreRequest
}
