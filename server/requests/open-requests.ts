import type { NameRange } from '../../storage/counts/bucket-counts.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { CountBucketsRequest } from '../peers/codec/frames.ts'
import { Transitions } from './bucket-transitions.ts'
import { CommandRouter } from './consistent/command-router.ts'
import { ConsistentKeys } from './consistent/consistent-keys.ts'
import type { CoordinatorContext } from './coordinator-context.ts'
import { DataService } from './get-put-delete.ts'
import { inspectKey } from './key-inspection.ts'
import { countBuckets, type IsLacking, sumBucketSizes } from './list/bucket-sizes.ts'
import { Listings } from './list/listings.ts'
import { quorumOf } from './quorum.ts'
import { QuorumAccess } from './quorum-access.ts'
import { memberShortage } from './quorum-errors.ts'
import { hintHoldersOf } from './read/hint-holders.ts'
import { ReadCoordinator } from './read/read-coordinator.ts'
import { RedisState } from './redis-state.ts'
import { endDocument } from './write/end-document.ts'
import { WriteCoordinator } from './write/write-coordinator.ts'

export type Requests = ReturnType<typeof openRequests>

/** Assembles the parts that serve gets, puts, deletes and listings. */
export function openRequests(context: CoordinatorContext) {
  const { config, cluster } = context
  const reads = new ReadCoordinator(context)
  const writes = new WriteCoordinator(context, reads)
  const commands = new CommandRouter(context)
  const consistentKeys = new ConsistentKeys(context, commands)
  const transitions = new Transitions(context)
  const quorum = new QuorumAccess(context, reads, writes)
  return {
    transitions,
    reads,
    writes,
    commands,
    consistentKeys,
    data: new DataService(context, quorum, consistentKeys, transitions),
    listings: new Listings(context, reads),
    redisState: new RedisState(context),
    bucketSizes: (names: NameRange, isLacking: IsLacking) =>
      sumBucketSizes(context, names, isLacking),
    countBuckets: (request: CountBucketsRequest, peer: string) =>
      countBuckets(context, request, peer),
    endDocument: (key: ObjectKey) => endDocument(context, quorum, key),
    inspectKey: (key: ObjectKey, localOnly: boolean) => inspectKey(context, key, localOnly),
    defaultQuorum(name: 'r' | 'w', partition: number, region: string) {
      const replicas = cluster.ring.replicas(partition)
      return quorumOf(context, config.replication[name], partition, replicas, region)
    },
    hintHoldersOf: (partition: number) => hintHoldersOf(context, partition),
    shortage: () => memberShortage(context)
  }
}
