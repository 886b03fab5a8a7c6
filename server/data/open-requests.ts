import type { NameRange } from '../../storage/counts/bucket-counts.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Ballots } from '../paxos/ballots.ts'
import { CommandRouter } from '../paxos/command-router.ts'
import { OpenReads } from '../paxos/open-reads.ts'
import type { CountBucketsRequest, ListKeysRequest } from '../peers/codec/frames.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import {
  countBuckets,
  type IsLacking,
  localBucketSizes,
  sumBucketSizes
} from '../quorum/list/bucket-sizes.ts'
import { Listings } from '../quorum/list/listings.ts'
import { scanLocal } from '../quorum/list/local-scan.ts'
import { quorumOf } from '../quorum/quorum.ts'
import { isCutOff, memberShortage } from '../quorum/quorum-errors.ts'
import { hintHoldersOf } from '../quorum/read/hint-holders.ts'
import { ReadCoordinator } from '../quorum/read/read-coordinator.ts'
import { WriteCoordinator } from '../quorum/write/write-coordinator.ts'
import { BucketTransitions } from './bucket-transitions.ts'
import { ConsistentKeys } from './consistent-keys.ts'
import { DataService } from './data-service.ts'
import { endDocument } from './end-document.ts'
import { inspectKey } from './key-inspection.ts'
import { QuorumAccess } from './quorum-access.ts'
import { Quotas } from './quotas.ts'
import { RedisState } from './redis-state.ts'

export type Requests = ReturnType<typeof openRequests>

/** Assembles the parts that serve gets, puts, deletes and listings. */
export function openRequests(context: CoordinatorContext, ballots: Ballots) {
  const reads = new ReadCoordinator(context)
  const writes = new WriteCoordinator(context, reads)
  const commands = new CommandRouter({ ...context, ballots, openReads: new OpenReads() })
  const consistentKeys = new ConsistentKeys(context, commands)
  const transitions = new BucketTransitions(context)
  const quorum = new QuorumAccess(context, reads, writes)
  const quotas = new Quotas(context)
  return {
    quotas,
    transitions,
    reads,
    writes,
    commands,
    consistentKeys,
    data: new DataService(context, quorum, consistentKeys, transitions, quotas),
    listings: new Listings(context, reads),
    redisState: new RedisState(context),
    bucketSizes: (names: NameRange, isLacking: IsLacking) =>
      sumBucketSizes(context, names, isLacking),
    localBucketSizes: () => localBucketSizes(context),
    listKeys: (request: ListKeysRequest, peer: string) => scanLocal(context, request, peer),
    countBuckets: (request: CountBucketsRequest, peer: string) =>
      countBuckets(context, request, peer),
    endDocument: (key: ObjectKey) => endDocument(context, quorum, key),
    inspectKey: (key: ObjectKey, localOnly: boolean) => inspectKey(context, key, localOnly),
    defaultQuorum: (name: 'r' | 'w', partition: number, region: string) =>
      quorumOf(context, context.config.replication[name], partition, region),
    hintHoldersOf: (partition: number) => hintHoldersOf(context, partition),
    isCutOff: () => isCutOff(context),
    shortage: () => memberShortage(context)
  }
}
