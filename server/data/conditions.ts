/** The conditions of a write (RFC 9110, section 13). They are data, so that they can travel to a key's proposer. */
export interface Conditions {
  /** `*`, or ETags with commas between them. The key must have a value with one of them. */
  readonly ifMatch?: string | undefined
  /** The same form. The key must not have such a value. */
  readonly ifNoneMatch?: string | undefined
  /** The value must not be from a later second. */
  readonly unmodifiedSinceMs?: number | undefined
}

/** What conditions compare, for a key that has a value. */
export interface Validators {
  readonly etag: string
  readonly modifiedMs: number
}

/** Whether an `If-Match` or `If-None-Match` header lists an ETag. Ignores `W/` and quotes. */
export function listsEtag(header: string, etag: string): boolean {
  if (header.trim() === '*') return true
  return header
    .split(',')
    .some((tag) => tag.trim().replace(/^W\//, '').replaceAll('"', '') === etag)
}

/** Says in a sentence which condition does not hold. Returns null if all hold. `found` is null for a key without a value. */
export function unmetCondition(conditions: Conditions, found: Validators | null): string | null {
  const { ifMatch, ifNoneMatch, unmodifiedSinceMs = Infinity } = conditions
  if (found === null)
    return ifMatch === undefined ? null : 'the If-Match condition has failed: the key has no value'
  const { etag, modifiedMs } = found
  const unmet = (header: string) =>
    `the ${header} condition has failed: the key has the ETag "${etag}"`
  if (ifMatch !== undefined && !listsEtag(ifMatch, etag)) return unmet('If-Match')
  // HTTP dates have whole seconds.
  if (modifiedMs - (modifiedMs % 1000) > unmodifiedSinceMs) return unmet('If-Unmodified-Since')
  return ifNoneMatch !== undefined && listsEtag(ifNoneMatch, etag) ? unmet('If-None-Match') : null
}

/** Whether the conditions name the present value. A write without a context then supersedes the versions that were checked. */
export function replacesChecked(conditions: Conditions | undefined): boolean {
  return (conditions?.ifMatch ?? conditions?.unmodifiedSinceMs) !== undefined
}
