import { increaseCount } from '../../../core/maps.ts'
import type { Count } from '../../../storage/counts/count-table.ts'
import type { QuotaUse } from '../../data/quotas.ts'

const namesMax = 100
const nameCharactersMax = 128
const otherNames = '(other)'

/** Counts by name. The first names get a series of their own, and later ones share one. */
class NamedCounts extends Map<string, number> {
  /** Preferred names have further series, which a client cannot use up by inventing names. */
  add(name: string, count: number, isPreferred = false): void {
    const hasRoom = this.size < (isPreferred ? 2 : 1) * namesMax && name.length <= nameCharactersMax
    increaseCount(this, this.has(name) || hasRoom ? name : otherNames, count)
  }
}

/** The requests and sizes by bucket and by access token, for a bounded number of each. */
export class UsageMetrics {
  readonly bucketRequests = new NamedCounts()
  readonly tokenRequests = new NamedCounts()
  readonly tokenBytes = new NamedCounts()
  readonly tokenRefusals = new NamedCounts()
  /** The sizes of this node's copies. Reading them is asynchronous, so the route sets them before a scrape. */
  sizes: ReadonlyMap<string, Count> = new Map()

  table() {
    const largest = [...this.sizes]
      .filter(([name]) => name.length <= nameCharactersMax)
      .sort(([, a], [, b]) => b.bytes - a.bytes)
      .slice(0, namesMax)
    const sizesIn = (unit: keyof Count) =>
      largest.map(([name, size]) => [name, size[unit]] as const)
    return {
      anneal_bucket_requests_total: ['Requests by bucket', this.bucketRequests, 'bucket'],
      anneal_bucket_keys: ['Keys of a bucket on this node', sizesIn('keys'), 'bucket'],
      anneal_bucket_bytes: ['Bytes of their values', sizesIn('bytes'), 'bucket'],
      anneal_token_requests_total: ['Requests by token', this.tokenRequests, 'token'],
      anneal_token_request_bytes_total: ['Bytes that a token has sent', this.tokenBytes, 'token'],
      anneal_token_rate_limited_total: ['Refusals for the rate', this.tokenRefusals, 'token']
    } as const
  }
}

/** Shows how full the fullest buckets with quotas are. `uses` has the fullest quota first. */
export function quotaMetrics(uses: readonly QuotaUse[]) {
  const shares = new Map<string, number>()
  for (const { bucket, used, limit } of uses) {
    const isShown = shares.size < namesMax && bucket.length <= nameCharactersMax
    if (isShown && !shares.has(bucket)) shares.set(bucket, used / limit)
  }
  return {
    anneal_bucket_quota_used_ratio: [
      'The used share of the fuller quota of a bucket',
      shares,
      'bucket'
    ]
  } as const
}
