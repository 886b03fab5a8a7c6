import type { RefusalReason } from '../../core/redis-refusals.ts'
import type { Trace } from '../../core/trace.ts'
import type { Count } from '../../storage/counts/count-table.ts'
import type { NameRange } from '../../storage/counts/stored-counts.ts'
import type { BucketType } from '../../storage/rows/stored-bucket.ts'
import type { Computation, Computed, LackOfRoom } from '../atomic/computation.ts'
import type { Grant } from '../cluster/access/permissions.ts'
import type { QuotaName } from '../cluster/buckets/bucket-record.ts'
import type { SharedTables } from '../data/shared-tables.ts'
import type { Command, CommandReply } from '../paxos/command.ts'
import type { RequestRecord } from '../process/request-record.ts'
import type { TlsEndpoint } from '../tls/endpoint.ts'

/** What the Redis listener needs from a node, beside the gateway. */
export interface RedisApi {
  readonly buckets: ConsistentBucketsApi
  readonly sharedTables: SharedTablesApi
  readonly node: NodeFactsApi
  /** The TLS endpoint for clients, or null if they connect in plain text. */
  readonly tls: TlsEndpoint | null
}

interface KeyListingRequest {
  readonly prefix: Buffer
  /** The `last` of the previous page, or null for the first page. */
  readonly after: Buffer | null
  readonly limit: number
  readonly trace: Trace
}

interface KeyListing {
  /** In the order of their bytes. */
  readonly keys: readonly Buffer[]
  /** Null after the last page. */
  readonly last: Buffer | null
  /** The keys that were read for this page, including the deleted ones. */
  readonly examined: number
}

/**
 * Which replicas supply the sizes of buckets. `any` answers quickly. `complete` avoids the replicas that lack writes, for
 * which it collects the status of all members. That takes seconds while one of them is frozen.
 */
export type CountingReplicas = 'any' | 'complete'

/** Creates, uses and empties buckets of the type `consistent`. */
export interface ConsistentBucketsApi {
  /** Returns the type as this node knows it. A bucket that was never changed has the type `siblings`. */
  typeOf(bucket: string): BucketType
  /** Returns the number of the bucket's generation, as this node knows it. A flush raises it. */
  generationOf(bucket: string): number
  /** Gives a bucket the type `consistent`. Errors: those of `changeBucket`. */
  makeConsistent(bucket: string): Promise<unknown>
  /** Deletes all keys of those buckets that are consistent. Errors: those of `flushBuckets`. */
  empty(buckets: readonly string[]): Promise<void>
  /**
   * Runs `attempt`, and repeats it if a new generation of the bucket has overtaken it. Call `run`, `compute`, `listKeys` and `hasKeys`
   * only from an attempt. Errors: those of `DataService.acrossGenerations`.
   */
  acrossGenerations<T>(
    bucket: string,
    access: 'read' | 'write',
    request: RequestRecord,
    attempt: () => Promise<T>
  ): Promise<T>
  /** Runs a command on the proposer of a key. Errors: those of `CommandRouter.run`. */
  run(bucket: string, key: Buffer, command: Command, request: RequestRecord): Promise<CommandReply>
  /** Reads and writes several keys at one instant. Errors: those of `ComputedWrite.run`. */
  compute(
    bucket: string,
    computation: Computation,
    request: RequestRecord
  ): Promise<Pick<Computed, 'result'> | LackOfRoom>
  /** Reads one page of keys from a majority of their replicas. Errors: those of `Listings.page`. */
  listKeys(bucket: string, request: KeyListingRequest): Promise<KeyListing>
  /** Asks a majority of the replicas whether a bucket of any type has a key. Errors: those of `Listings.page`. */
  hasKeys(bucket: string): Promise<boolean>
  /** Returns the counts of the buckets in the range that have keys. It needs no majority. */
  sizes(names: NameRange, replicas: CountingReplicas): Promise<ReadonlyMap<string, Count>>
  /** Notes a write to a bucket, and returns the quota that the bucket has reached, or null. */
  noteWrite(bucket: string): QuotaName | null
  /** Refuses a bucket that a tenant may not start. Errors: those of `Tenants.checkNotNew`. */
  checkNotNew(grant: Grant, bucket: string): Promise<void> | null
  /** Records the use of a key, for the list of hot keys. It calls `toBytes` only for the few keys that it samples. */
  observeKey(
    access: 'read' | 'write',
    bucket: string,
    key: string,
    toBytes: (key: string) => Buffer
  ): void
}

/** Small tables in memory that the nodes fill for each other. A node may lose any entry. Contents are byte strings. */
export type SharedTablesApi = Omit<SharedTables, 'answer'>

/** What commands such as INFO and SENTINEL tell about the node. */
export interface NodeFactsApi {
  servesData(): boolean
  uptimeMs(): number
  otherMemberCount(): number
  /** Counts a transaction or an MSET that has run as a batch and was not atomic, for the status and the metrics. */
  noteTransactionAcrossKeys(): void
  transactionsAcrossKeys(): number
  /** Counts a refused command, for the status and the metrics. Returns the number of refusals for that reason. */
  countRefusal(reason: RefusalReason): number
  refusals(): ReadonlyMap<RefusalReason, number>
  /** Returns a keyed hash of a position in a listing. All nodes get the same result, and a client cannot predict it. */
  hashPosition(position: Buffer): Uint8Array
}
