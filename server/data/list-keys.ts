import { AnnealError } from '../../core/errors.ts'
import type { ClusterKeys } from '../../core/secrets.ts'
import { type KeyRange, keysAfter, keysWithPrefix } from '../../storage/rows/key-index.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { typeOf } from '../../storage/rows/stored-bucket.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { Config } from '../config/schema.ts'
import type { Hold } from '../process/fair-share.ts'
import { decodeListingCursor, encodeListingCursor } from '../quorum/list/cursor.ts'
import type { ListedRow } from '../quorum/list/listed-row.ts'
import type { KeyPage, Listings } from '../quorum/list/listings.ts'
import { isInRange } from '../quorum/list/local-scan.ts'
import type { KeyView, RequestOptions } from './data-request.ts'
import type { DataService } from './data-service.ts'
import { withDatabaseQuorums } from './database-quorums.ts'
import { quorumSpecFor } from './quorum-keys.ts'

interface ListingParts {
  readonly cluster: ClusterState
  readonly config: Config
  /** The keys that sign the cursors. */
  readonly keys: ClusterKeys
  readonly data: DataService
  readonly listings: Listings
}

export interface KeyListRequest {
  readonly bucket: string
  readonly prefix: Buffer
  /** The smallest key to list; null for no bound. */
  readonly start: Buffer | null
  /** The smallest key that is too large to be listed; null for no bound. */
  readonly end: Buffer | null
  readonly reverse: boolean
  readonly limit: number
  /** The cursor of the previous page; null for the first page. */
  readonly cursor: string | null
  readonly options: RequestOptions
  /** What the page shows of each key beside its name. */
  readonly content: 'nothing' | 'values' | 'details'
  /** Counts the values that come with the page. See `PageRequest.valueMemory`. */
  readonly valueMemory: Hold
}

export type ListedEntry = ListedRow

/** A page of live keys. */
export interface ListedPage extends KeyPage {
  /** Returns what a get would, but for `details` the values may be missing. Null if the key must be read. */
  readonly viewOf: (entry: ListedEntry) => KeyView | Promise<KeyView> | null
}

export interface ShownListing<Shown> {
  readonly shown: Shown
  /** Continues the listing after `shown.last`; null on the last page. */
  readonly cursor: string | null
}

/**
 * Lists one page of the keys of a bucket, and passes it to `show`. If the bucket gets a new generation meanwhile, both
 * steps are repeated, so that a page never mixes two generations.
 *
 * Errors: `bad_key`, `bad_parameter` or `cursor_expired` for the cursor, the quorum errors, and those of `show`.
 */
export async function listKeys<Shown extends Pick<ListedPage, 'last'>>(
  { cluster, config, keys, data, listings }: ListingParts,
  request: KeyListRequest,
  show: (page: ListedPage) => Shown | Promise<Shown>
): Promise<ShownListing<Shown>> {
  const { bucket, prefix, reverse, content } = request
  const options = data.timed(request.options)
  const { listing, after, shown } = await data.acrossGenerations(
    bucket,
    'read',
    options,
    async () => {
      const listing = { bucket: data.checkBucket(bucket), prefix, reverse }
      const after =
        request.cursor === null ? null : decodeListingCursor(keys, request.cursor, listing)
      const whole = narrowed(keysWithPrefix(listing.bucket, prefix), request)
      const page = await listings.page({
        range: after === null || isBefore(whole, after.last) ? whole : keysAfter(whole, after.last),
        limit: request.limit,
        withDead: false,
        withDetails: content === 'details',
        // Only its state tells the size of a document.
        valueMemory:
          content === 'values' || (content === 'details' && typeOf(listing) === 'crdt')
            ? request.valueMemory
            : undefined,
        trace: options.trace,
        onMinority: options.onMinority,
        r: quorumSpecFor(
          { cluster, config },
          'r',
          bucket,
          withDatabaseQuorums({ cluster, config }, bucket, options)
        ),
        sloppy: options.sloppy ?? config.replication.sloppy,
        timeoutMs: options.deadline.leftMs
      })
      const viewOf: ListedPage['viewOf'] = (entry) => {
        if (entry.whole === null && content !== 'details') return null
        const key = entry.objectKey ?? keyOf(listing.bucket, entry.key)
        if (entry.whole === null) return data.describe(key, entry.versions)
        return data.show(key, entry.whole, options)
      }
      return { listing, after, shown: await show({ ...page, viewOf }) }
    }
  )
  // This check comes last, because the node may learn of the generation only from the replicas.
  if (after?.isCurrent === false) {
    const message = `bucket ${JSON.stringify(bucket)} was dropped or given another type during the listing: start again without a cursor`
    throw new AnnealError('cursor_expired', message)
  }
  const cursor = shown.last === null ? null : encodeListingCursor(keys, shown.last, listing)
  return { shown, cursor }
}

/** Narrows the keys of a prefix to the bounds of the request. */
function narrowed(keys: KeyRange, { start, end, reverse }: KeyListRequest): KeyRange {
  const startsLater = start !== null && start.compare(keys.start) > 0
  const endsEarlier = end !== null && (keys.end === null || end.compare(keys.end) < 0)
  return {
    bucket: keys.bucket,
    start: startsLater ? start : keys.start,
    end: endsEarlier ? end : keys.end,
    reverse
  }
}

/** Whether the key of a cursor comes before a range in its direction. That happens if the client has changed a bound. */
function isBefore(range: KeyRange, last: Buffer): boolean {
  if (isInRange(range, last)) return false
  const isBelowStart = last.compare(range.start) < 0
  return range.reverse ? !isBelowStart : isBelowStart
}
