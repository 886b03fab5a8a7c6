import { AnnealError } from '../../core/errors.ts'
import { type Grant, hasAllBuckets, hasBucket } from '../cluster/access/permissions.ts'
import { type BucketProperties, isDefault, quotaNames } from '../cluster/buckets/bucket-record.ts'
import { notApplied } from '../paxos/command.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import type { Listings } from '../quorum/list/listings.ts'
import { notStored } from '../quorum/write/write-errors.ts'
import { quorumSpecFor } from './quorum-keys.ts'
import type { Quotas } from './quotas.ts'

/** The most buckets that a node remembers to have keys. */
const rememberedMax = 10_000

/**
 * Keeps tenants within their quotas (docs/internals/requests.md#quotas-and-rates). A tenant is an access token that is limited to some buckets. It
 * changes no quota, and once one of its buckets has a quota, its patterns admit no new bucket.
 */
export class Tenants {
  readonly #context: Pick<CoordinatorContext, 'cluster' | 'config'>
  readonly #quotas: Pick<Quotas, 'buckets'>
  readonly #listings: Pick<Listings, 'hasLiveKey'>
  /** Whether the patterns of a token match a bucket with a quota. Any change of a bucket replaces this cache. */
  #isUnderQuota = new WeakMap<Grant['buckets'], boolean>()
  /** The generations and names of the buckets without properties in which a search has found a key. */
  readonly #withKeys = new Set<string>()

  constructor(
    context: Pick<CoordinatorContext, 'cluster' | 'config'>,
    quotas: Pick<Quotas, 'buckets'>,
    listings: Pick<Listings, 'hasLiveKey'>
  ) {
    this.#context = context
    this.#quotas = quotas
    this.#listings = listings
    context.cluster.buckets.onChange(() => {
      this.#isUnderQuota = new WeakMap()
    })
  }

  /**
   * Refuses a write with which a tenant would start a bucket that has neither properties nor keys. Returns null if there is
   * nothing to wait for. Errors: `forbidden`, and those of a listing.
   */
  checkNotNew(grant: Grant, bucket: string, timeoutMs: number): Promise<void> | null {
    // The operator has chosen a bucket that the token names in full.
    if (hasAllBuckets(grant) || (grant.buckets.includes(bucket) && !bucket.includes('*')))
      return null
    const { cluster } = this.#context
    if (!isDefault(cluster.propertiesOf(bucket))) return null
    const isUnderQuota = this.#isUnderQuota.getOrInsertComputed(grant.buckets, () =>
      this.#quotas.buckets.some((name) => hasBucket(grant, name))
    )
    if (!isUnderQuota) return null
    const id = `${cluster.generationOf(bucket).number} ${bucket}`
    if (this.#withKeys.has(id)) return null
    return this.#checkHasKeys(grant, bucket, timeoutMs).then(
      () => {
        if (this.#withKeys.size >= rememberedMax) this.#withKeys.clear()
        this.#withKeys.add(id)
      },
      (thrown: unknown) => {
        throw notStored(notApplied(thrown))
      }
    )
  }

  /**
   * Returns the part of a change that the token may make. A tenant may repeat the present quotas, so that the result of a
   * `GET` is a valid `PUT`. Errors: `forbidden` if it names another quota, and those of `checkNotNew`.
   */
  async allowedChange(
    grant: Grant,
    bucket: string,
    change: Partial<BucketProperties>
  ): Promise<Partial<BucketProperties>> {
    if (hasAllBuckets(grant)) return change
    const { cluster, config } = this.#context
    const present = cluster.propertiesOf(bucket)
    const allowed = { ...change }
    for (const name of quotaNames) {
      if (change[name] !== undefined && change[name] !== (present[name] ?? null)) {
        const message = `the token ${grant.name} is limited to some buckets, so it cannot change ${name}: leave the quota out, or use an admin token for all buckets`
        throw new AnnealError('forbidden', message, { neededBucket: '*', applied: false })
      }
      // This node may not know the latest quota, so even an equal one is not stored.
      delete allowed[name]
    }
    await this.checkNotNew(grant, bucket, config.http.defaultTimeoutMs)
    return allowed
  }

  async #checkHasKeys(grant: Grant, bucket: string, timeoutMs: number): Promise<void> {
    const { cluster, config } = this.#context
    const r = quorumSpecFor(this.#context, 'r', bucket, {})
    const options = { r, sloppy: config.replication.sloppy, timeoutMs, searchMs: timeoutMs }
    if (await this.#listings.hasLiveKey(cluster.storedBucketOf(bucket), options)) return
    const message = `the token ${grant.name} has a bucket with a quota, so it cannot start the new bucket ${JSON.stringify(bucket)}: ask the operator to give that bucket a quota too`
    throw new AnnealError('forbidden', message, { neededBucket: bucket })
  }
}
