import { type Grant, hasAllBuckets, hasBucket, hasRole } from '../../cluster/access/permissions.ts'
import type { SlowRequestList } from '../schemas.ts'

export type SlowRecord = SlowRequestList['requests'][number]

/** The most requests that a member keeps, and that a client is shown. */
const slowRequestsMax = 100

/** The latest slow requests of this node, in memory. */
export class SlowRequests {
  /** The oldest first. */
  readonly recent: SlowRecord[] = []

  add(request: SlowRecord): void {
    if (this.recent.push(request) > slowRequestsMax) this.recent.shift()
  }
}

/**
 * Returns the newest requests that concern the buckets of a grant, without the names of other buckets. It hides the
 * names of other access tokens, unless the grant may list the tokens.
 */
export function visibleSlowRequests(requests: readonly SlowRecord[], grant: Grant): SlowRecord[] {
  const seesTokens = hasRole(grant, 'admin') && hasAllBuckets(grant)
  return requests
    .map((request) => ({
      ...request,
      buckets: request.buckets.filter((bucket) => hasBucket(grant, bucket)),
      token: seesTokens || request.token === grant.name ? request.token : null
    }))
    .filter(({ buckets }) => buckets.length > 0 || hasAllBuckets(grant))
    .sort((a, b) => b.at.localeCompare(a.at))
    .slice(0, slowRequestsMax)
}
