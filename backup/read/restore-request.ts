/** What the operator may choose for a restore. Each flag is off by default. */
export interface RestoreRequest {
  /** The id or the number of the backup. Default: the newest. */
  readonly backup?: string
  /** Restores only this bucket. */
  readonly bucket?: string
  /** Restores only this key of `bucket`. */
  readonly onlyKey?: string | undefined
  /** Restores only the keys with this prefix. */
  readonly prefix?: string
  /** Writes the keys of `bucket` to this bucket instead. */
  readonly into?: string
  /** Skips the keys that have a value. */
  readonly ifAbsent?: boolean
  /** Makes the checks and the reads of a restore, and writes nothing. */
  readonly dryRun?: boolean
  /** Restores the intact part of a damaged backup. */
  readonly skipDamaged?: boolean
  /** Restores a backup that may lack acknowledged writes. */
  readonly allowIncomplete?: boolean
  /** Gives the saved properties also to buckets that are in use. */
  readonly properties?: boolean
  /** Does not skip what an interrupted restore has finished. */
  readonly startAfresh?: boolean
  /** Also restores the values that have expired, with this time to live from now on; 0 for none. */
  readonly reviveSeconds?: number
}
