import type { Quorum } from '../../ring/quorum.ts'
import type { NameRange } from '../../storage/counts/stored-counts.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { CommandRouter } from '../paxos/command-router.ts'
import type { PaxosContext } from '../paxos/paxos-context.ts'
import type {
  BucketsCounted,
  CountBucketsRequest,
  KeysListed,
  ListKeysRequest
} from '../peers/requests.ts'
import {
  type BucketSizes,
  countBuckets,
  type IsLacking,
  localBucketSizes,
  sumBucketSizes
} from '../quorum/list/bucket-sizes.ts'
import { Listings } from '../quorum/list/listings.ts'
import { scanLocal } from '../quorum/list/local-scan.ts'
import { quorumOf } from '../quorum/quorum.ts'
import { memberShortage, servesMostPartitions } from '../quorum/quorum-errors.ts'
import { hintHoldersOf } from '../quorum/read/hint-holders.ts'
import { ReadCoordinator } from '../quorum/read/read-coordinator.ts'
import { WriteCoordinator } from '../quorum/write/write-coordinator.ts'
import { BucketTransitions } from './bucket-transitions.ts'
import { ConsistentKeys } from './consistent-keys.ts'
import { DataService } from './data-service.ts'
import { DocumentKeys } from './document-keys.ts'
import { PlainKeys } from './plain-keys.ts'
import { Quotas } from './quotas.ts'
import { SharedTables } from './shared-tables.ts'
import { Tenants } from './tenants.ts'

/** The parts of a node that coordinate the requests of clients. */
export interface Requests {
  /** Serves gets, puts and deletes, whatever the type of the bucket. */
  readonly data: DataService
  readonly reads: ReadCoordinator
  readonly writes: WriteCoordinator
  /** Brings the commands on consistent keys to the proposer of their partition. */
  readonly commands: CommandRouter
  readonly consistentKeys: ConsistentKeys
  readonly listings: Listings
  readonly quotas: Quotas
  readonly tenants: Tenants
  /** Fences a bucket while it is dropped or gets another type. */
  readonly transitions: BucketTransitions
  readonly sharedTables: SharedTables
  /** Sums the sizes of the named buckets over the cluster. */
  readonly bucketSizes: (names: NameRange, isLacking: IsLacking) => Promise<BucketSizes>
  /** Returns the sizes of this node's copies of the buckets. */
  readonly localBucketSizes: () => Promise<BucketSizes['sizes']>
  /** Answers a peer that lists keys. */
  readonly listKeys: (request: ListKeysRequest, peer: string) => Promise<KeysListed>
  /** Answers a peer that sums the sizes of buckets. */
  readonly countBuckets: (request: CountBucketsRequest, peer: string) => Promise<BucketsCounted>
  readonly endDocument: (key: ObjectKey) => Promise<void>
  /** Returns the quorum that the setting `replication.r` or `replication.w` demands of a coordinator in the region. */
  readonly defaultQuorum: (name: 'r' | 'w', partition: number, region: string) => Quorum
  /** Returns the nodes that may hold hints for each replica of the partition. */
  readonly hintHoldersOf: (partition: number) => ReadonlyMap<string, readonly string[]>
  /** Whether the nodes that pass the filter are a majority of the replicas in most partitions. */
  readonly servesMostPartitions: (counts: (id: string) => boolean) => boolean
  /** Says that the cluster has too few members for the default quorums; null if it has enough. */
  readonly shortage: () => string | null
}

/** Assembles the parts that serve gets, puts, deletes and listings. */
export function openRequests(context: PaxosContext): Requests {
  const reads = new ReadCoordinator(context)
  const writes = new WriteCoordinator(context, reads)
  const commands = new CommandRouter(context)
  const consistentKeys = new ConsistentKeys(context, commands, reads.reader)
  const transitions = new BucketTransitions(context)
  const plain = new PlainKeys(context, reads, writes)
  const documents = new DocumentKeys(context, reads, writes)
  const services = { siblings: plain, lww: plain, crdt: documents, consistent: consistentKeys }
  const quotas = new Quotas(context)
  const listings = new Listings(context, reads, consistentKeys)
  const tenants = new Tenants(context, quotas, listings)
  return {
    quotas,
    tenants,
    transitions,
    reads,
    writes,
    commands,
    consistentKeys,
    data: new DataService(context, services, transitions, quotas, tenants),
    listings,
    sharedTables: new SharedTables(context),
    bucketSizes: (names, isLacking) => sumBucketSizes(context, names, isLacking),
    localBucketSizes: () => localBucketSizes(context),
    listKeys: (request, peer) => scanLocal(context, request, peer),
    countBuckets: (request, peer) => countBuckets(context, request, peer),
    endDocument: (key) => documents.end(key),
    defaultQuorum: (name, partition, region) =>
      quorumOf(context, context.config.replication[name], partition, region),
    hintHoldersOf: (partition) => hintHoldersOf(context, partition),
    servesMostPartitions: (counts) => servesMostPartitions(context, counts),
    shortage: () => memberShortage(context)
  }
}
