import type { Count } from '../../storage/counts/count-table.ts'
import type { AtomicPart, AtomicWrites } from '../atomic/atomic-writes.ts'
import type { Grant } from '../cluster/access/permissions.ts'
import type { BucketProperties } from '../cluster/buckets/bucket-record.ts'
import type { DataService } from '../data/data-service.ts'
import type { KeyListRequest, ListedPage, ShownListing } from '../data/list-keys.ts'
import type { Watches } from '../watch/watches.ts'

/** Reads and writes the keys of the whole cluster, with this node as the coordinator. */
export type KeysApi = Pick<
  DataService,
  'get' | 'put' | 'delete' | 'patch' | 'increment' | 'touch' | 'set' | 'typeOf'
>

/** Checks and writes several consistent keys, all or nothing, and reads several at one instant. */
export type AtomicApi = Pick<AtomicWrites, 'write' | 'read'>
export type { AtomicPart }

/** Lists one page of keys and passes it to `show`, which may read their values and shorten the page. See `listKeys`. */
export type ListKeys = <Shown extends Pick<ListedPage, 'last'>>(
  request: KeyListRequest,
  show: (page: ListedPage) => Shown | Promise<Shown>
) => Promise<ShownListing<Shown>>

/** A bucket with the number of its live keys and the bytes of their values. */
export interface SizedBucket {
  readonly name: string
  readonly properties: BucketProperties
  readonly size: Count
}

export interface BucketListPage {
  /** In the order of the bytes of their names. */
  readonly buckets: readonly SizedBucket[]
  /** Null on the last page. */
  readonly cursor: string | null
  /** Whether a partition is unreachable or is being counted again. */
  readonly isEstimate: boolean
}

/** Shows, changes and drops buckets. */
export interface BucketsApi {
  /** Validates the name of a bucket. Errors: `bad_key`. */
  checkName(bucket: string): void
  describe(bucket: string): Promise<SizedBucket>
  /** Lists the buckets that have keys or properties and that the grant includes. Errors: `bad_parameter` for the cursor. */
  list(grant: Grant, limit: number, cursor: string | null): Promise<BucketListPage>
  /** Sets the named properties, and resolves with all properties. Errors: as `ensureProperties` and `Tenants.allowedChange`. */
  change(
    grant: Grant,
    bucket: string,
    change: Partial<BucketProperties>,
    onMinority: () => void
  ): Promise<BucketProperties>
  /** Drops the keys and the properties of a bucket. A tenant's drop keeps the quotas. Errors: as `dropBucket`. */
  drop(grant: Grant, bucket: string): Promise<void>
}

/** Tells clients of the changes of keys. */
export type WatchesApi = Pick<Watches, 'waitForKey' | 'stream'>
