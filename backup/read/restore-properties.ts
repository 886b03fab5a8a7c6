import { isDeepStrictEqual } from 'node:util'
import { canHold } from '../../storage/rows/stored-bucket.ts'
import type { SavedProperties } from '../format/manifest.ts'
import type { Job } from '../job.ts'
import { backupFailed } from '../target/target.ts'
import { type Destination, retryTransient } from './destination.ts'

export const defaultSavedProperties: SavedProperties = {
  type: 'siblings',
  ttlSeconds: null,
  r: null,
  w: null
}

export interface BucketPlan {
  /** The properties that the bucket has when its keys are written. */
  readonly properties: SavedProperties
  /** Gives the bucket these properties. Null if it has them already. */
  readonly apply: (() => Promise<unknown>) | null
}

interface PlanOptions {
  readonly job: Job
  readonly destination: Destination
  /** The prefix of the keys that are restored, if the request has one. */
  readonly prefix: string | undefined
  /** Whether the request asks for the saved properties, also in a bucket that is in use. */
  readonly isAskedFor: boolean
}

/**
 * Decides which saved properties a bucket gets, and changes nothing. It gets all on request, or if it is new to the cluster.
 * A time to live also ends the later values of other keys, so a restore of a prefix gives a new bucket only its type.
 *
 * Errors: `backup_failed` if the bucket keeps a type that cannot hold the keys, or that the request has asked to change.
 */
export async function planProperties(
  { job, destination, prefix, isAskedFor }: PlanOptions,
  name: string,
  saved: SavedProperties
): Promise<BucketPlan> {
  const capped = <Quorum>(quorum: Quorum) =>
    typeof quorum === 'number' && quorum > destination.replicaCount() ? 'all' : quorum
  const wanted = { ...saved, r: capped(saved.r), w: capped(saved.w) }
  const held = { ...destination.propertiesOf(name) }
  if (isDeepStrictEqual(held, wanted)) return { properties: held, apply: null }
  const bucket = `bucket ${JSON.stringify(name)}`
  const hasKeys = await retryTransient(job, () => destination.hasKeys(name))
  const isNew = !hasKeys && !destination.isConfigured(name)
  const mayChange = isAskedFor ? !hasKeys || held.type === wanted.type : isNew
  if (!mayChange && (isAskedFor || !canHold(held.type, wanted.type))) {
    const remedy = hasKeys
      ? 'stop the writers of this one and drop it, which deletes its keys'
      : 'give this one that type with --properties'
    throw backupFailed(
      `${bucket} has the type ${held.type}, and the backup has ${wanted.type}; nothing was restored. Choose another bucket with --into, or ${remedy}`
    )
  }
  const getsAll = isAskedFor || (isNew && !prefix)
  const type = mayChange ? wanted.type : held.type
  const change = getsAll ? { maxKeys: null, maxBytes: null, ...wanted } : { type }
  const properties = getsAll ? wanted : { ...held, type }
  if (!isDeepStrictEqual(properties, wanted)) {
    job.note(
      `${bucket} keeps its properties; --properties gives it those of the backup: ${JSON.stringify(wanted)}`
    )
  }
  const apply = isDeepStrictEqual(properties, held) ? null : destination.prepareChange(name, change)
  return { properties, apply }
}
