import { AnnealError } from '../../../core/errors.ts'

/** Each role includes the ones before it. */
export const roles = ['metrics', 'read', 'write', 'admin'] as const

export type Role = (typeof roles)[number]

/** What the sender of a request may do. */
export interface Grant {
  /** The name of the token; null on a node without authentication. */
  readonly name: string | null
  readonly role: Role
  /** Patterns in which `*` matches any text. */
  readonly buckets: readonly string[]
  /** The time of expiry, or 0 for never. */
  readonly expiresAtMs: number
  /** On each node. Absent if there is no limit. */
  readonly requestsPerSecond?: number
}

export const allBuckets: readonly string[] = ['*']

export function hasRole(grant: Grant, needed: Role): boolean {
  return roles.indexOf(grant.role) >= roles.indexOf(needed)
}

export function hasAllBuckets({ buckets }: Grant): boolean {
  return buckets.includes('*')
}

export function hasBucket(grant: Grant, bucket: string): boolean {
  return hasAllBuckets(grant) || grant.buckets.some((pattern) => matches(pattern, bucket))
}

/** Throws `forbidden` unless the grant has the role, and the bucket if one is given. */
export function checkGrant(grant: Grant, role: Role, bucket?: string): void {
  if (!hasRole(grant, role)) {
    const detail = `the token ${grant.name} has the role ${grant.role}, and this needs the role ${role}`
    throw new AnnealError('forbidden', detail, { neededRole: role })
  }
  if (bucket === undefined || hasBucket(grant, bucket)) return
  const shown = bucket.slice(0, 200).toWellFormed()
  throw limited(grant, `the bucket ${JSON.stringify(shown)}`, shown)
}

/** Throws `forbidden` if the grant is limited to some buckets. */
export function checkAllBuckets(grant: Grant): void {
  if (!hasAllBuckets(grant)) throw limited(grant, 'all buckets', '*')
}

function limited({ name, buckets }: Grant, needed: string, neededBucket: string): AnnealError {
  const detail = `the token ${name} is limited to the buckets ${buckets.join(', ')}, and this needs ${needed}`
  return new AnnealError('forbidden', detail, { neededBucket })
}

/**
 * Whether a bucket matches a pattern. It takes each part of the pattern at its first occurrence, because a regular
 * expression could backtrack for ever.
 */
function matches(pattern: string, bucket: string): boolean {
  const [first = '', ...middle] = pattern.split('*')
  const last = middle.pop()
  if (last === undefined) return bucket === first
  if (!bucket.startsWith(first)) return false
  let at = first.length
  for (const part of middle) {
    const found = bucket.indexOf(part, at)
    if (found < 0) return false
    at = found + part.length
  }
  return bucket.length - last.length >= at && bucket.endsWith(last)
}
