import type { BucketType } from '../../storage/rows/stored-bucket.ts'

/** The conditions of a write (RFC 9110, section 13). They are data, so that they can travel to a key's proposer. */
export interface Conditions {
  /** `*`, or ETags with commas between them. The key must have a value with one of them. */
  readonly ifMatch?: string | undefined
  /** The same form. The key must not have such a value. */
  readonly ifNoneMatch?: string | undefined
}

/** Whether an `If-Match` or `If-None-Match` header lists an ETag. Ignores `W/` and quotes. */
export function listsEtag(header: string, etag: string): boolean {
  if (header.trim() === '*') return true
  return header
    .split(',')
    .some((tag) => tag.trim().replace(/^W\//, '').replaceAll('"', '') === etag)
}

/** Says in a sentence which condition does not hold. Returns null if all hold. `etag` is null for a key without a value. */
export function unmetCondition(
  { ifMatch, ifNoneMatch }: Conditions,
  etag: string | null
): string | null {
  if (etag === null)
    return ifMatch === undefined ? null : 'the If-Match condition has failed: the key has no value'
  const unmet = (header: string) =>
    `the ${header} condition has failed: the key has the ETag "${etag}"`
  if (ifMatch !== undefined && !listsEtag(ifMatch, etag)) return unmet('If-Match')
  return ifNoneMatch !== undefined && listsEtag(ifNoneMatch, etag) ? unmet('If-None-Match') : null
}

/** Whether a write applies only to one revision of a consistent key, so that a read before it finds the value that it replaces. */
export function namesOneRevision(conditions: Conditions | undefined): boolean {
  return /^"?\d+"?$/.test(conditions?.ifMatch ?? '')
}

/** Says why a type of bucket cannot keep the conditions of a write, as the end of a sentence. Returns null if it can. */
export function whyNotKept(type: BucketType, { ifMatch, ifNoneMatch }: Conditions): string | null {
  if (type === 'consistent') return null
  if (ifNoneMatch !== undefined)
    return 'so several clients could claim this key at once: claim keys in a bucket of the type consistent'
  // Among siblings, the values of all winners stay.
  if (ifMatch === undefined || type === 'siblings') return null
  return 'so several writes with one If-Match could succeed, and one could undo another: use a bucket of the type consistent, or leave the condition out'
}
