import type { ClusterKeys } from '../../core/secrets.ts'
import type { Ingest } from '../../repair/ingest/ingest.ts'
import type { PeerCheck } from '../../repair/ingest/peer-check.ts'
import type { Watermarks } from '../../repair/tombstones/watermarks.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import { objectBytesOf } from '../config/object-bytes.ts'
import { replicationOf } from '../config/replicas-setting.ts'
import type { Config } from '../config/schema.ts'
import type { Peers } from '../peers/peers.ts'
import { contextEntriesFor } from './context-token.ts'
import { type CoordinatorContext, replicasOf } from './coordinator-context.ts'
import { DataService } from './data-service.ts'
import { KeyInspection } from './key-inspection.ts'
import { KeyRepair } from './key-repair.ts'
import { KeyScan } from './list/key-scan.ts'
import { memberShortage } from './member-shortage.ts'
import { ReadCoordinator } from './read/read-coordinator.ts'
import { createReadRepair, type ReadMetrics } from './read/repair-by-push.ts'
import { ResurrectionCheck } from './read/resurrection-check.ts'
import { WriteCoordinator } from './write/write-coordinator.ts'

export interface RequestParts
  extends Omit<CoordinatorContext, 'selfId' | 'region' | 'replication'> {
  readonly config: Config
  readonly keys: ClusterKeys
  readonly store: Store
  readonly peers: Peers
  readonly metrics: ReadMetrics
  readonly ingest: Ingest
  readonly peerCheck: PeerCheck
  readonly watermarks: Watermarks
  readonly expiryMsOf: (key: ObjectKey) => number
  readonly contextEntriesMax?: number
}

export type Requests = ReturnType<typeof openRequests>

/** Assembles the parts that serve gets, puts, deletes and listings. */
export function openRequests(parts: RequestParts) {
  const { config, metrics, clock } = parts
  const { limits } = config
  const context = {
    ...parts,
    selfId: config.node.id,
    region: config.node.region ?? '',
    replication: replicationOf(config.replication)
  }
  const resurrections = new ResurrectionCheck({
    ...context,
    partitions: config.cluster.partitions,
    replicasOf: (key) => replicasOf(context, key)
  })
  const reads = new ReadCoordinator({
    context,
    resurrections,
    repair: createReadRepair(context, metrics),
    policy: config.readRepair,
    onSpeculation: () => metrics.speculations.inc(),
    onStale: (count) => metrics.staleReplicas.inc(count)
  })
  const contextEntries = () => contextEntriesFor(parts.peers.commonVersion, parts.contextEntriesMax)
  const rulesOf = (key: ObjectKey) => ({
    mode: parts.local.mode(key),
    siblingsMax: limits.maxSiblings,
    contextEntriesMax: contextEntries(),
    objectBytesMax: objectBytesOf(limits),
    nowMs: clock.now(),
    expiryMs: () => parts.expiryMsOf(key)
  })
  const writes = new WriteCoordinator(context, rulesOf, reads)
  const defaults = { ...config.replication, timeoutMs: config.http.defaultTimeoutMs }
  return {
    reads,
    writes,
    data: new DataService({ ...parts, reads, writes, contextEntries, limits, defaults }),
    keyScan: new KeyScan(context, parts.store, reads),
    inspection: new KeyInspection(context),
    keyRepair: new KeyRepair({ context, resurrections, metrics }),
    shortage: () => memberShortage(context, config.replication)
  }
}
