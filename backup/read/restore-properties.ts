import { isDeepStrictEqual } from 'node:util'
import { AnnealError } from '../../core/errors.ts'
import type { BucketType } from '../../storage/rows/stored-bucket.ts'
import type { SavedProperties } from '../format/manifest.ts'
import type { Job } from '../job.ts'
import { backupFailed } from '../target/target.ts'
import { type Destination, retryTransient } from './destination.ts'

/** The optional fields are those of `RestoreRequest`. */
interface PropertiesOptions {
  readonly job: Job
  readonly destination: Destination
  readonly into?: string
  readonly properties?: boolean
  readonly dryRun?: boolean
}

export const defaultSavedProperties: SavedProperties = {
  type: 'siblings',
  ttlSeconds: null,
  r: null,
  w: null
}

/**
 * Gives a bucket its saved properties if it is new to the cluster, or on request. A time to live also ends the later
 * values of keys that the restore does not write. A bucket with keys always keeps its type.
 */
export async function restoreProperties(
  options: PropertiesOptions,
  name: string,
  saved: SavedProperties | null
): Promise<void> {
  const { job, destination, into = name, properties: isAskedFor, dryRun } = options
  const capped = <Quorum>(quorum: Quorum) =>
    typeof quorum === 'number' && quorum > destination.replicaCount() ? 'all' : quorum
  const wanted = saved && { ...saved, r: capped(saved.r), w: capped(saved.w) }
  const held = destination.propertiesOf(into)
  const bucket = `bucket ${JSON.stringify(into)}`
  if (isDeepStrictEqual({ ...(held ?? defaultSavedProperties) }, wanted ?? defaultSavedProperties))
    return
  const shown = wanted === null ? 'the default properties' : JSON.stringify(wanted)
  const { type } = held ?? defaultSavedProperties
  const savedType = (saved ?? defaultSavedProperties).type
  if (!isAskedFor && (await retryTransient(job, () => destination.isInUse(into, job.signal)))) {
    return job.note(
      `${bucket} keeps its properties${effectOfType(bucket, type, savedType)}; --properties gives it those of the backup: ${shown}`
    )
  }
  if (dryRun) return job.note(`${bucket} would get ${shown}`)
  try {
    await retryTransient(job, () => destination.setProperties(into, wanted))
    job.note(`${bucket} gets ${shown}`)
  } catch (thrown) {
    if (AnnealError.from(thrown).code !== 'bucket_not_empty') throw thrown
    job.note(
      `${bucket} has keys and keeps the type ${type}${effectOfType(bucket, type, savedType)}`
    )
    const others = { ...(wanted ?? defaultSavedProperties), type }
    await retryTransient(job, () => destination.setProperties(into, others))
    job.note(`${bucket} gets ${JSON.stringify(others)}`)
  }
}

/** Says what the keys lose in a bucket of another type. Errors: `backup_failed` if they do not fit it at all. */
function effectOfType(bucket: string, type: BucketType, saved: BucketType): string {
  if (type === saved) return ''
  if (type !== 'crdt' && saved !== 'crdt')
    return type !== 'siblings' ? ', so a key gets only its latest sibling' : ''
  throw backupFailed(
    `${bucket} has the type ${type} and cannot take keys of the type ${saved}; no key was restored. Choose another bucket with --into, or drop this one first, which deletes its keys`
  )
}
