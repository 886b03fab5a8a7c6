import { AnnealError, type ErrorCode } from '../../core/errors.ts'
import type { BucketType } from '../../storage/rows/stored-bucket.ts'
import type { SavedProperties } from '../format/manifest.ts'
import type { Job } from '../job.ts'
import type { BackedUpKey } from './backup-reader.ts'

/** The cluster that a restore writes to. */
export interface Destination {
  clusterId(): string
  replicaCount(): number
  /** Decides which values have expired. */
  nowMs(): number
  /** Errors: `not_ready` and `disk_full`, if no restore can begin on this node now. */
  checkReady(): void
  /** A drop or a new type raises this number. */
  generationOf(bucket: string): number
  propertiesOf(bucket: string): SavedProperties
  /** Whether a property was set since the bucket was last dropped, even if to its default. */
  isConfigured(bucket: string): boolean
  hasKeys(bucket: string): Promise<boolean>
  /**
   * Checks a change of properties, and returns a function that makes it.
   *
   * Errors: `bad_parameter` for too many buckets; DecodeError for properties that no bucket can have.
   */
  prepareChange(bucket: string, change: Partial<SavedProperties>): () => Promise<unknown>
  /** Expires the cursors of one bucket or of all, and makes later revisions exceed those of the backup's highest ballot. */
  beginEra(ballot: number, bucket: string | undefined): Promise<void>
  /** Meets the errors that `set` would meet in a bucket with these properties, and returns whether the key has a value. It writes nothing. */
  rehearse(key: BackedUpKey, properties: SavedProperties): Promise<boolean>
  /** Writes all siblings at once, and returns whether it wrote. May be repeated after any error. */
  set(key: BackedUpKey, options: SetOptions): Promise<boolean>
}

export interface SetOptions {
  readonly ifAbsent: boolean
  /** The type that the bucket must have. */
  readonly type: BucketType
  /** The replicas that are asked for the key's versions before the write. A repeated call must not use `none`. */
  readonly read: 'none' | 'quorum' | 'all'
}

/** How long a failing write is retried. This outlasts the restart of a replica. */
const retryForMs = 30_000
const retryEveryMs = 250
const passingCodes: readonly ErrorCode[] = ['timeout', 'quorum_unavailable', 'not_ready']

/** Repeats work that fails for a transient reason. An overloaded node is alive, so the job waits for it without a limit. */
export async function retryTransient<T>(
  job: Job,
  work: (isFirst: boolean) => Promise<T>
): Promise<T> {
  let untilMs = performance.now() + retryForMs
  for (let isFirst = true; ; isFirst = false) {
    try {
      const result = await work(isFirst)
      if (!isFirst) job.reason = null
      return result
    } catch (thrown) {
      if (!(thrown instanceof AnnealError)) throw thrown
      if (thrown.code === 'overloaded') untilMs = performance.now() + retryForMs
      else if (!passingCodes.includes(thrown.code) || performance.now() > untilMs) throw thrown
      job.reason = `retrying a write: ${thrown.message}`
      await job.sleep(retryEveryMs)
    }
  }
}
