import { DecodeError } from '../../../core/errors.ts'
import { keyBytesCeiling, membersMax } from '../../../core/limits.ts'
import { isMemberId } from '../../../ring/member.ts'
import { type QuorumSpec, quorumNames } from '../../../ring/replication.ts'

const conflictModes = ['siblings', 'lww'] as const

export interface BucketProperties {
  /** Whether concurrent writes are all kept, or the last one wins. */
  readonly conflict: (typeof conflictModes)[number]
  /** Null if values never expire. */
  readonly ttlSeconds: number | null
  /** Null for the cluster's default. */
  readonly r: QuorumSpec | null
  readonly w: QuorumSpec | null
}

export interface BucketRecord {
  readonly version: number
  /** The member that wrote this version. */
  readonly writer: string
  /** Null after a reset. The record stays, so that an older one cannot return. */
  readonly properties: BucketProperties | null
}

/** 100 years, which keeps every expiry time in milliseconds a safe integer. */
export const ttlSecondsMax = 100 * 366 * 86_400

/** Checks a record from a peer or a disk. Errors: DecodeError. */
export function validateBucketRecord(name: string, record: BucketRecord): void {
  const nameBytes = Buffer.byteLength(name)
  if (nameBytes === 0 || nameBytes > keyBytesCeiling || !name.isWellFormed()) {
    throw new DecodeError(`a bucket name is not well-formed text of 1 to ${keyBytesCeiling} bytes`)
  }
  const { version, writer, properties } = record
  const refuse = (problem: string): never => {
    throw new DecodeError(`bucket ${JSON.stringify(name)}: ${problem}`)
  }
  if (!Number.isSafeInteger(version) || version < 0) {
    refuse(`its version, ${version}, is not a whole number`)
  }
  if (typeof writer !== 'string' || !isMemberId(writer)) {
    refuse(`its writer, ${JSON.stringify(writer)}, is not a member id`)
  }
  if (properties === null) return
  const { conflict, ttlSeconds, r, w } = properties
  if (!conflictModes.includes(conflict)) refuse(`there is no mode ${JSON.stringify(conflict)}`)
  if (ttlSeconds !== null && !isWithin(ttlSeconds, ttlSecondsMax)) {
    refuse(`its time to live, ${ttlSeconds}, is not a whole number from 1 to ${ttlSecondsMax}`)
  }
  if (r !== null && !isQuorumSpec(r)) refuse(`its r, ${JSON.stringify(r)}, is not a quorum`)
  if (w !== null && !isQuorumSpec(w)) refuse(`its w, ${JSON.stringify(w)}, is not a quorum`)
}

/** Checks the form of a quorum, not whether that many replicas exist. */
export function isQuorumSpec(value: unknown): value is QuorumSpec {
  return isWithin(value, membersMax) || quorumNames.some((name) => name === value)
}

function isWithin(value: unknown, max: number): boolean {
  return Number.isSafeInteger(value) && Number(value) >= 1 && Number(value) <= max
}
