import { DecodeError } from '../../../core/errors.ts'
import { clockSkewMsMax, keyBytesCeiling, membersMax } from '../../../core/limits.ts'
import { isMemberId, nextVersion } from '../../../ring/member.ts'
import { type QuorumSpec, quorumNames } from '../../../ring/replication.ts'
import {
  type BucketType,
  bucketTypes,
  compareGenerations,
  firstGeneration,
  type Generation
} from '../../../storage/rows/stored-bucket.ts'
import { mergeTransitions, type Transition } from './transition.ts'

/** The properties of a bucket that its users can set. */
export interface BucketProperties {
  readonly type: BucketType
  /** Null if values never expire. */
  readonly ttlSeconds: number | null
  /** Null for the cluster's default. */
  readonly r: QuorumSpec | null
  readonly w: QuorumSpec | null
  /** The quotas. Each is absent if the bucket has none. In a change, null removes it. */
  readonly maxKeys?: number | null
  readonly maxBytes?: number | null
}

export const quotaNames = ['maxKeys', 'maxBytes'] as const

export type QuotaName = (typeof quotaNames)[number]

/** The properties that can change within a generation. */
export const settingNames = ['ttlSeconds', 'r', 'w', ...quotaNames] as const

type SettingName = (typeof settingNames)[number]

/** Identifies a change of one property, and orders it among the other changes of that property. */
export interface SettingChange {
  readonly version: number
  /** The member that made the change, or `dropWriter`. */
  readonly writer: string
}

/** The writer of the changes by which a drop resets the properties. */
const dropWriter = 'drop'

/**
 * The gossiped record of one bucket. It stays after a drop, because it is all that marks the rows of earlier generations
 * as dropped.
 */
export interface BucketRecord {
  /** The number of the generation. Its type is among the properties. */
  readonly generation: number
  readonly properties: BucketProperties
  /** The latest change of each property. A property that was never set or dropped has none. */
  readonly lastChanges: { readonly [Name in SettingName]?: SettingChange }
  /** The number of transitions that were decided against in this generation. Absent means 0. */
  readonly aborts?: number
  /** A command whose id is not after this time may have been applied in an earlier generation. Absent means 0. */
  readonly horizonMs?: number
  readonly transition?: Transition<BucketRecord>
}

export const defaultProperties: BucketProperties = {
  type: 'siblings',
  ttlSeconds: null,
  r: null,
  w: null
}

/** 100 years, which keeps every expiry time in milliseconds a safe integer. */
export const ttlSecondsMax = 100 * 366 * 86_400

/** Whether the properties are those of a bucket that was never configured. */
export function isDefault(properties: BucketProperties): boolean {
  const isUnset = (name: SettingName) => (properties[name] ?? null) === null
  return properties.type === 'siblings' && settingNames.every(isUnset)
}

/** Whether a property was set since the bucket was last dropped, even if to its default. */
export function wasConfigured({ properties, lastChanges }: BucketRecord): boolean {
  return (
    !isDefault(properties) || Object.values(lastChanges).some(({ writer }) => writer !== dropWriter)
  )
}

export function hasQuota({ maxKeys, maxBytes }: BucketProperties): boolean {
  return Boolean(maxKeys || maxBytes)
}

/** Leaves out the quotas that are not set, so that equal properties have one form. */
export function normalizedProperties(properties: BucketProperties): BucketProperties {
  const normalized = { ...properties }
  for (const name of quotaNames) {
    if (!normalized[name]) delete normalized[name]
  }
  return normalized
}

/** Returns the record of a generation whose properties were never set. */
export function recordOf({ number, type }: Generation): BucketRecord {
  return { generation: number, properties: { ...defaultProperties, type }, lastChanges: {} }
}

/** Returns the generation of a record. A bucket without a record is in its first generation. */
export function generationIn(record: BucketRecord | undefined): Generation {
  return record ? { number: record.generation, type: record.properties.type } : firstGeneration
}

/**
 * Returns the identity of a change that `writer` has begun at `startedMs`, the cluster's time. It follows the changes in
 * the known record. Its version is at least that time, so that it also follows an earlier change that has not arrived yet.
 */
export function nextChange(known: BucketRecord, writer: string, startedMs: number): SettingChange {
  const versions = Object.values(known.lastChanges).map(({ version }) => version)
  return { version: Math.max(nextVersion(Math.max(0, ...versions)), startedMs), writer }
}

/**
 * Returns the record after the change `latest` has set the named properties. A property with a later change stays as it is.
 * Another type starts the next generation.
 */
export function changedRecord(
  known: BucketRecord,
  { type = known.properties.type, ...settings }: Partial<BucketProperties>,
  latest: SettingChange
): BucketRecord {
  const lastChanges = { ...known.lastChanges }
  for (const name of settingNames) if (settings[name] !== undefined) lastChanges[name] = latest
  const properties = { ...known.properties, ...settings }
  const changed = mergeBucketRecords(known, { ...known, properties, lastChanges })
  if (type === known.properties.type) return changed
  return emptiedRecord({ ...changed, properties: { ...changed.properties, type } })
}

/** Returns the record of the next generation, with the same properties. */
export function emptiedRecord({ generation, properties, lastChanges }: BucketRecord): BucketRecord {
  return { generation: nextVersion(generation), properties, lastChanges }
}

/**
 * Returns the record of the next generation after a drop, which is the latest change of all properties but the `kept` ones.
 * The drop follows every change that began before `nowMs`, even by a clock that is a little ahead.
 */
export function droppedRecord(
  ended: BucketRecord,
  kept: readonly SettingName[],
  nowMs: number
): BucketRecord {
  const { version, writer } = nextChange(ended, dropWriter, nowMs)
  const latest = {
    version: Math.min(version + 2 * clockSkewMsMax, Number.MAX_SAFE_INTEGER),
    writer
  }
  const reset = Object.fromEntries(
    settingNames.filter((name) => !kept.includes(name)).map((name) => [name, null])
  )
  const { properties, ...next } = emptiedRecord(changedRecord(ended, reset, latest))
  return { ...next, properties: { ...properties, type: 'siblings' } }
}

/** Gives the record of the next generation its horizon. The generation `ended` takes no more writes at `nowMs`, the cluster's time. */
export function withHorizon(next: BucketRecord, ended: BucketRecord, nowMs: number): BucketRecord {
  // A proposer takes an id that is a little ahead of its clock, and its clock may be a little ahead of this node's.
  const mayHaveLaterIds = ended.properties.type === 'consistent' || (ended.horizonMs ?? 0) > nowMs
  return { ...next, horizonMs: nowMs + (mayHaveLaterIds ? 2 * clockSkewMsMax : 0) }
}

/** Returns the record that ends a transition and keeps the generation. */
export function abortedRecord({ transition: _, ...decided }: BucketRecord): BucketRecord {
  return { ...decided, aborts: nextVersion(decided.aborts ?? 0) }
}

/**
 * Merges two records of one bucket.
 *
 * The greater generation wins with all its properties, so a concurrent change of a property cannot undo a drop. Within a
 * generation each property merges by itself, so concurrent changes of different properties all take effect.
 */
export function mergeBucketRecords(a: BucketRecord, b: BucketRecord): BucketRecord {
  const order = compareGenerations(generationIn(a), generationIn(b))
  if (order !== 0) return order > 0 ? a : b
  // From here on, `a` has seen at least as many aborts. If it has seen more, the transition of `b` is over.
  if ((b.aborts ?? 0) > (a.aborts ?? 0)) return mergeBucketRecords(b, a)
  let merged = a
  if (b.horizonMs !== undefined && b.horizonMs > (a.horizonMs ?? 0))
    merged = { ...merged, horizonMs: b.horizonMs }
  if (b.transition !== undefined && a.aborts === b.aborts) {
    merged = { ...merged, transition: mergeTransitions(a.transition ?? b.transition, b.transition) }
  }
  for (const name of settingNames) {
    if (!hasLaterChange(b, a, name)) continue
    merged = {
      ...merged,
      properties: normalizedProperties({ ...merged.properties, [name]: b.properties[name] }),
      lastChanges: { ...merged.lastChanges, [name]: b.lastChanges[name] }
    }
  }
  return merged
}

/** Whether `a` has a later change of the property than `b`. The order is total, so that all nodes choose the same value. */
function hasLaterChange(a: BucketRecord, b: BucketRecord, name: SettingName): boolean {
  const ours = a.lastChanges[name]
  const theirs = b.lastChanges[name]
  if (ours === undefined) return false
  if (theirs === undefined) return true
  if (ours.version !== theirs.version) return ours.version > theirs.version
  if (ours.writer !== theirs.writer) return ours.writer > theirs.writer
  // A member that has lost its disk may use a version twice.
  return String(a.properties[name]) > String(b.properties[name])
}

/** Checks a record from a peer or a disk. Errors: DecodeError. */
export function validateBucketRecord(name: string, record: BucketRecord): void {
  const nameBytes = Buffer.byteLength(name)
  if (nameBytes === 0 || nameBytes > keyBytesCeiling || !name.isWellFormed()) {
    throw new DecodeError(`a bucket name is not well-formed text of 1 to ${keyBytesCeiling} bytes`)
  }
  const { generation, lastChanges, properties } = record
  const refuse = (problem: string): never => {
    throw new DecodeError(`bucket ${JSON.stringify(name)}: ${problem}`)
  }
  if (!Number.isSafeInteger(generation)) refuse(`its generation, ${generation}, is too large`)
  if (!Number.isSafeInteger(record.aborts ?? 0)) refuse('its number of aborts is too large')
  if (!Number.isSafeInteger(record.horizonMs ?? 0)) refuse('its horizon is too large')
  for (const { version, writer } of Object.values(lastChanges)) {
    if (!Number.isSafeInteger(version)) refuse(`its version, ${version}, is too large`)
    if (!isMemberId(writer)) refuse(`its writer, ${JSON.stringify(writer)}, is not a member id`)
  }
  const { type, ttlSeconds, r, w } = properties
  if (!bucketTypes.includes(type)) refuse(`there is no type ${JSON.stringify(type)}`)
  if (ttlSeconds !== null && !isCountUpTo(ttlSeconds, ttlSecondsMax)) {
    refuse(`its time to live, ${ttlSeconds}, is not a whole number from 1 to ${ttlSecondsMax}`)
  }
  for (const name of quotaNames) {
    const quota = properties[name] ?? null
    if (quota !== null && !isCountUpTo(quota, Infinity))
      refuse(`its ${name} is not a whole number above 0`)
  }
  if (r !== null && !isQuorumSpec(r)) refuse(`its r, ${JSON.stringify(r)}, is not a quorum`)
  if (w !== null && !isQuorumSpec(w)) refuse(`its w, ${JSON.stringify(w)}, is not a quorum`)
}

/** Checks the form of a quorum, not whether that many replicas exist. */
export function isQuorumSpec(value: unknown): value is QuorumSpec {
  return isCountUpTo(value, membersMax) || quorumNames.some((name) => name === value)
}

/** Whether the value is a whole number from 1 to `max`. */
function isCountUpTo(value: unknown, max: number): boolean {
  return Number.isSafeInteger(value) && Number(value) >= 1 && Number(value) <= max
}
