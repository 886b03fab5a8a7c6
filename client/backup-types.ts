/** A backup target and its credentials. Omitted fields come from the node's settings and environment. */
export interface BackupAccess {
  /** An absolute path on the node, or `s3://bucket/prefix`. */
  readonly target?: string
  readonly key?: string
  /** Allows reading unencrypted backups although a key is set. It does not apply to `create`. */
  readonly unencrypted?: boolean
  readonly s3?: {
    readonly accessKeyId: string
    readonly secretAccessKey: string
    readonly sessionToken?: string
    readonly region?: string
    readonly endpoint?: string
    /** The authorities to trust, as PEM text. */
    readonly caBundle?: string
  }
}

interface JobOptions extends BackupAccess {
  readonly maxBytesPerSecond?: number
}

/** The options of each kind of job. */
export interface BackupRequests {
  readonly create: JobOptions & {
    readonly keep?: string
    readonly full?: boolean
    readonly verify?: boolean
    readonly allowIncomplete?: boolean
    readonly startAfresh?: boolean
  }
  readonly verify: JobOptions & { readonly backup?: string }
  readonly restore: JobOptions & {
    readonly backup?: string
    readonly bucket?: string
    readonly prefix?: string
    readonly into?: string
    readonly ifAbsent?: boolean
    readonly dryRun?: boolean
    readonly skipDamaged?: boolean
    readonly allowIncomplete?: boolean
    /** Gives the saved properties also to buckets that are in use. */
    readonly properties?: boolean
    /** Also restores expired values, with this time to live; 0 for none. */
    readonly reviveSeconds?: number
  }
}

export interface BackupJob {
  readonly id: string
  readonly action: keyof BackupRequests
  readonly state: 'running' | 'done' | 'failed' | 'cancelled'
  readonly phase: 'waiting' | 'copying' | 'cleaning' | 'checking' | 'restoring'
  readonly target: string
  readonly backup: string | null
  /** Why the job waits or has failed. */
  readonly reason: string | null
  readonly startedAt: string
  readonly finishedAt: string | null
  /** The completed fraction of the phase. */
  readonly progress: number
  readonly etaSeconds: number | null
  readonly rows: number
  readonly rowsSent: number
  readonly bytes: number
  readonly keys: number
  readonly restored: number
  readonly skipped: number
  readonly failed: number
  readonly expired: number
  readonly removed: readonly string[]
  readonly problems: readonly string[]
  readonly notes: readonly string[]
}

export interface BackupListing {
  readonly target: string
  readonly encrypted: boolean
  /** Oldest first. */
  readonly backups: readonly {
    readonly id: string
    readonly startedAt: string
    readonly finishedAt: string
    readonly cluster: string
    readonly clusterId: string
    readonly release: string
    readonly rows: number
    readonly bytes: number
    readonly addedBytes: number
    /** False if the backup may lack acknowledged writes. `missingNodes` lists the nodes that may hold them. */
    readonly complete: boolean
    readonly missingNodes: readonly string[]
    readonly badPacks: readonly string[]
  }[]
  readonly problems: readonly string[]
}
