import { deadlinesOf } from '../../core/waiting.ts'
import { PriorityMarks } from '../../repair/schedule/priority-marks.ts'
import { SpaceReclaim } from '../../storage/leveldb/space-reclaim.ts'
import { openRequests } from '../data/open-requests.ts'
import { Founding } from '../membership/founding.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import { DocumentTurns } from '../quorum/document-turns.ts'
import { SlowPeers } from '../quorum/slow-peers.ts'
import { Lifecycle } from './lifecycle.ts'
import { backupMetrics } from './metrics/backup-metrics.ts'
import { clusterMetrics } from './metrics/cluster-metrics.ts'
import { consistentMetrics } from './metrics/consistent-metrics.ts'
import { entropyMetrics } from './metrics/entropy-metrics.ts'
import { hintMetrics } from './metrics/hint-metrics.ts'
import { membershipMetrics } from './metrics/membership-metrics.ts'
import { type MetricTable, NodeMetrics } from './metrics/node-metrics.ts'
import { peerMetrics, sharedHostOf } from './metrics/peer-metrics.ts'
import { governorMetrics, ledgerMetrics, sessionMetrics } from './metrics/repair-metrics.ts'
import { storageMetrics } from './metrics/storage-metrics.ts'
import { tlsMetrics } from './metrics/tls-metrics.ts'
import { tombstoneMetrics, watermarkMetrics } from './metrics/tombstone-metrics.ts'
import type { Node, NodeParts } from './node.ts'
import type { NodePorts } from './node-ports.ts'
import { openNodeBackup } from './open-backup.ts'
import { type NodeCore, openCore } from './open-core.ts'
import { openGovernor } from './open-governor.ts'
import { type HintedHandoff, openHints } from './open-hints.ts'
import { openHistory, openOverview } from './open-overview.ts'
import { openRepair } from './open-repair.ts'
import { openReplica, type Replica } from './open-replica.ts'
import { openNodeStorage } from './open-storage.ts'
import { openWatches } from './open-watches.ts'
import { PeerService } from './peer-service.ts'
import { QuarantineAdmin } from './quarantine-admin.ts'

const metricTables = [
  backupMetrics,
  storageMetrics,
  peerMetrics,
  tlsMetrics,
  consistentMetrics,
  hintMetrics,
  sessionMetrics,
  ledgerMetrics,
  governorMetrics,
  tombstoneMetrics,
  watermarkMetrics,
  membershipMetrics,
  watchMetrics
]

/**
 * Opens the storage, assembles the node and listens for peers. `startNode` then joins the cluster.
 *
 * Rejects if the data directory belongs to another node or cluster, the peer address is in use, or
 * the database is unreadable. The caller then closes the database.
 */
export async function createNode(ports: NodePorts): Promise<Node> {
  const storage = await openNodeStorage(ports, {
    metrics: new NodeMetrics(),
    marks: new PriorityMarks()
  })
  try {
    return await assemble(await openCore(ports, storage))
  } catch (thrown) {
    await storage.abandon()
    throw thrown
  }
}

async function assemble(core: NodeCore): Promise<Node> {
  const replica = await openReplica(core)
  const governor = openGovernor(core, replica)
  const handoff = await openHints(core, replica, governor.budget)
  const context = coordinatorContext(core, replica, handoff)
  const requests = openRequests(context, replica.ballots)
  requests.commands.register(core.changeFunctions)
  const parts = { replica, governor, handoff, requests, history: openHistory(core) }
  const repair = openRepair(core, parts)
  const founding = new Founding(core)
  const assembled: NodeParts = {
    ...core,
    ...parts,
    id: core.selfId,
    data: requests.data,
    membership: repair.membership,
    repair,
    watches: openWatches(context, requests, () => repair.tombstoneCollector.expiredBeforeMs),
    reclaim: new SpaceReclaim({
      ...core,
      levels: core.database.levels,
      counters: core.space,
      budget: governor.budget
    }),
    founding,
    foreground: governor.foreground,
    quarantine: new QuarantineAdmin({ ...core, ...requests, quarantine: replica.quarantine }),
    lifecycle: new Lifecycle({ ...core, founding, replica, repair })
  }
  const node = {
    ...assembled,
    overview: openOverview(assembled),
    backup: openNodeBackup(assembled)
  }
  core.metrics.labelHosts(node.config.node, (id) => sharedHostOf(node.cluster.members, id))
  for (const table of metricTables) core.metrics.expose(() => table(node))
  core.metrics.expose(clusterMetrics(node))
  core.metrics.expose(entropyMetrics(node))
  await core.peers.listen(new PeerService(node))
  return node
}

function coordinatorContext(
  core: NodeCore,
  replica: Replica,
  handoff: HintedHandoff
): CoordinatorContext {
  const { cluster, peers } = core
  return {
    ...core,
    ...replica,
    deadlines: deadlinesOf(core.timers),
    slowPeers: new SlowPeers(core.clock),
    documentTurns: new DocumentTurns(core.clock, core.timers),
    regionOf: cluster.regionOf,
    isUp: peers.isRunning,
    hints: handoff.local,
    hintStore: handoff.store,
    remoteHints: handoff.remoteHints
  }
}

function watchMetrics({ watches }: Node): MetricTable {
  const { notifier } = watches.subscriptions
  return {
    anneal_watchers: [
      'Clients that watch a key or a prefix through this node',
      Object.entries(watches.counts),
      'kind'
    ],
    anneal_watch_subscribers: ['Nodes that follow the changes of this node', notifier.subscribers],
    anneal_watch_notices_total: [
      'Notices of changed keys that this node has sent',
      notifier.notices
    ]
  }
}
