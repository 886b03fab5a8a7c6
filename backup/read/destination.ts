import { AnnealError, type ErrorCode } from '../../core/errors.ts'
import type { BucketType } from '../../storage/rows/stored-bucket.ts'
import type { SavedProperties } from '../format/manifest.ts'
import type { Job } from '../job.ts'
import type { BackedUpKey } from './backup-reader.ts'

/** The cluster that a restore writes to. */
export interface Destination {
  clusterId(): string
  /** Returns the number of copies that each key has. */
  replicaCount(): number
  /** Returns the cluster's time, which decides which values have expired. */
  nowMs(): number
  /** Checks that a restore can begin on this node now. Errors: `not_ready`, `disk_full`. */
  checkReady(): void
  /** Returns the generation of a bucket. A drop or a new type raises it. */
  generationOf(bucket: string): number
  /** Returns the cluster's time at which that generation began, or 0 for the first. */
  generationMsOf(bucket: string): number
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
  /** Checks a key against the limits of this cluster. Errors: `bad_key`, `bad_parameter`, `value_too_large`, `too_many_siblings`. */
  checkLimits(key: BackedUpKey, type: BucketType): void
  /** Makes the reads of `set` for a bucket with these properties, and writes nothing. Returns whether the key has a value. */
  rehearse(key: BackedUpKey, properties: SavedProperties): Promise<boolean>
  /** Returns the time that a client's write of these values would get. */
  timeoutMsOf(key: BackedUpKey): number
  /** Writes all siblings at once to a strict majority, and returns whether it wrote. May be repeated after any error. */
  set(key: BackedUpKey, options: SetOptions): Promise<boolean>
}

export interface SetOptions {
  readonly ifAbsent: boolean
  /** The type that the bucket must have. */
  readonly type: BucketType
  /** The replicas that are asked for the key's versions before the write. A repeated call must not use `none`. */
  readonly read: 'none' | 'quorum' | 'all'
  /** No node starts the write after this monotonic time. */
  readonly untilMs: number
}

/** How long a failing write is retried. This outlasts the restart of a replica. */
const retryForMs = 30_000
const retryEveryMs = 250
const passingCodes: readonly ErrorCode[] = ['timeout', 'quorum_unavailable', 'not_ready']

/** Whether a write that has failed with this error may still be on its way to a node. */
export function mayTakeEffect(thrown: unknown): boolean {
  const { code, details } = AnnealError.from(thrown)
  const isRefused = details['stored'] === false || details['applied'] === false
  return !isRefused && (code === 'overloaded' || passingCodes.includes(code))
}

/** Repeats work that fails for a transient reason. An overloaded node is alive, so the job waits for it without a limit. */
export async function retryTransient<T>(
  job: Job,
  work: (retries: number) => Promise<T>
): Promise<T> {
  const { clock } = job.ports
  let untilMs = clock.monotonic() + retryForMs
  for (let retries = 0; ; retries++) {
    try {
      const result = await work(retries)
      if (retries > 0) job.reason = null
      return result
    } catch (thrown) {
      if (!(thrown instanceof AnnealError)) throw thrown
      if (thrown.code === 'overloaded') untilMs = clock.monotonic() + retryForMs
      else if (!passingCodes.includes(thrown.code) || clock.monotonic() > untilMs) throw thrown
      job.reason = `retrying: ${thrown.message}`
      await job.sleep(retryEveryMs)
    }
  }
}
