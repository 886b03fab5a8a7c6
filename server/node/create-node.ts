import { deadlinesByTick } from '../../core/waiting.ts'
import { PriorityMarks } from '../../repair/schedule/priority-marks.ts'
import { AtomicWrites } from '../atomic/atomic-writes.ts'
import { openRequests } from '../data/open-requests.ts'
import type { PaxosContext } from '../paxos/paxos-context.ts'
import { RoundTrip } from '../peers/traffic.ts'
import { DocumentTurns } from '../quorum/document-turns.ts'
import { atomicMetrics, consistentMetrics, watchMetrics } from './metrics/client-metrics.ts'
import {
  clusterMetrics,
  membershipMetrics,
  peerMetrics,
  sharedHostOf,
  speedMetrics,
  tlsMetrics
} from './metrics/cluster-metrics.ts'
import { NodeMetrics } from './metrics/node-metrics.ts'
import {
  backlogMetrics,
  entropyMetrics,
  governorMetrics,
  hintMetrics,
  ingestMetrics,
  ledgerMetrics,
  sessionMetrics,
  tombstoneMetrics,
  watermarkMetrics
} from './metrics/repair-metrics.ts'
import { backupMetrics, damageMetrics, storageMetrics } from './metrics/storage-metrics.ts'
import { quotaMetrics } from './metrics/usage-metrics.ts'
import type { Node } from './node.ts'
import { watermarkReportOf } from './node-api.ts'
import type { NodePorts } from './node-ports.ts'
import { type HintedHandoff, openHints } from './open-hints.ts'
import { type NodeNetwork, openNetwork } from './open-network.ts'
import { openHistory, openOperations } from './open-operations.ts'
import { openGovernor, openRepair } from './open-repair.ts'
import { openReplica, type Replica } from './open-replica.ts'
import {
  abandonStorage,
  type NodeStorage,
  openNodeStorage,
  type StorageState
} from './open-storage.ts'
import { openWatches } from './open-watches.ts'
import { PeerService } from './peer-service.ts'

/** The parts on which the coordinators are built. */
interface NodeParts {
  readonly ports: NodePorts
  readonly metrics: NodeMetrics
  /** The partitions that anti-entropy must compare ahead of its schedule. */
  readonly marks: PriorityMarks
  readonly storage: NodeStorage
  readonly network: NodeNetwork
  readonly replica: Replica
  readonly handoff: HintedHandoff
}

/**
 * Opens the storage, assembles the node and listens for peers. `startNode` then joins the cluster.
 *
 * Rejects if the data directory belongs to another node or cluster, the peer address is in use, or
 * the database is unreadable. The caller then closes the database.
 */
export async function createNode(ports: NodePorts): Promise<Node> {
  const metrics = new NodeMetrics()
  const marks = new PriorityMarks()
  const storage = await openNodeStorage(ports, { metrics, marks })
  try {
    const node = await openParts({ ports, metrics, marks, storage })
    exposeMetrics(node, ports)
    await node.peers.listen(new PeerService(node, ports.tracer))
    return node
  } catch (thrown) {
    await abandonStorage(storage)
    throw thrown
  }
}

/** Opens the parts above the storage, each from the parts that it needs. */
async function openParts({
  ports,
  metrics,
  marks,
  storage
}: Pick<NodeParts, 'ports' | 'metrics' | 'marks' | 'storage'>): Promise<Node> {
  const network = await openNetwork(ports, storage)
  const replica = await openReplica({ ports, storage, network })
  const governor = openGovernor({ ports, storage, network, replica })
  const handoff = await openHints({
    ports,
    storage,
    network,
    marks,
    replica,
    budget: governor.budget
  })
  const base = { ports, metrics, marks, storage, network, replica, handoff }
  const context = coordinatorContextOf(base)
  const requests = openRequests(context)
  requests.commands.register(ports.changeFunctions)
  const history = openHistory(ports, network)
  const repair = openRepair({
    ports,
    storage,
    network,
    marks,
    replica,
    governor,
    handoff,
    requests,
    history
  })
  const atomic = new AtomicWrites(context, requests)
  const watches = openWatches(context, requests, () => repair.tombstoneCollector.expiredBeforeMs)
  const operations = openOperations({
    ports,
    metrics,
    storage,
    network,
    marks,
    replica,
    handoff,
    requests,
    history,
    repair
  })
  const { config, settings, release, keys, tls, timers, random, log, auditLog } = ports
  const given = { config, settings, release, keys, tls, timers, random, log, auditLog, metrics }
  const parts = { id: network.selfId, replica, handoff, requests, history, repair, watches, atomic }
  const [{ data }, { membership }, { foreground }] = [requests, repair, governor]
  const groups = { ...storage, ...network, ...network.placement, ...operations }
  return { ...given, ...groups, ...parts, data, membership, foreground }
}

/** Returns the context that the coordinators and the proposer share. */
function coordinatorContextOf(parts: NodeParts): PaxosContext {
  const { ports, storage, network, replica, handoff } = parts
  const { cluster, peers, clock, placement } = network
  const { fullDisk, failure }: StorageState = storage.storageState
  return {
    config: ports.config,
    log: ports.log,
    timers: ports.timers,
    timersAfterReads: storage.timersAfterReads,
    random: ports.random,
    keys: ports.keys,
    contextEntriesMax: ports.contextEntriesMax,
    receiptWindowMs: ports.receiptWindowMs,
    metrics: parts.metrics,
    marks: parts.marks,
    store: storage.store,
    counts: storage.counts,
    keyCosts: storage.keyCosts,
    fullDisk,
    selfId: network.selfId,
    cluster,
    peers,
    health: network.health,
    clock,
    eras: network.eras,
    relays: network.relays,
    memory: network.memory,
    partitionOf: placement.partitionOf,
    replicasOf: placement.replicasOf,
    regionOf: cluster.regionOf,
    isRunning: (id) => (id === network.selfId ? failure() === null : peers.hasWorkingStorage(id)),
    local: replica.local,
    ingest: replica.ingest,
    standings: replica.standings,
    peerCheck: replica.peerCheck,
    watermarks: replica.watermarks,
    collected: replica.collected,
    ballots: replica.ballots,
    hints: handoff.local,
    hintStore: handoff.store,
    remoteHints: handoff.remoteHints,
    deadlines: deadlinesByTick(clock, ports.timers),
    forwardingTimes: { reads: new RoundTrip(), writes: new RoundTrip() },
    documentTurns: new DocumentTurns(clock, ports.timers)
  }
}

/** Adds the tables that a scrape reads. */
function exposeMetrics(node: Node, { isSalvaged }: NodePorts): void {
  const { metrics, config, cluster, peers, clock, replica, requests, repair } = node
  const { lifecycle } = node
  metrics.labelHosts(config.node, (id) => sharedHostOf(cluster.members, id))
  const tables = [
    () => backupMetrics(node.backup, config.backup.intervalMs),
    () => storageMetrics(node),
    () => damageMetrics(repair.scrub, isSalvaged ? clock.now() - lifecycle.uptimeMs : null),
    () => peerMetrics(cluster, peers, requests.reads),
    () => speedMetrics(node.id, node.health, node.overview),
    () => tlsMetrics(node.tls, clock),
    () => atomicMetrics(node.atomic),
    () => consistentMetrics(requests.commands, repair.ballots.catchUps),
    () => hintMetrics(node.handoff),
    () => sessionMetrics(repair.service, node.keyLog),
    () => ledgerMetrics(repair.service, clock),
    () => backlogMetrics(node.id, node.overview, repair.service, clock),
    () => governorMetrics(repair.service, repair.governor),
    () => tombstoneMetrics(repair.tombstoneCollector, repair.droppedRows, cluster),
    () => ingestMetrics(replica.ingest, replica.quarantine),
    () => watermarkMetrics(watermarkReportOf(node)),
    () => membershipMetrics(cluster, repair.service, repair.handover),
    () => watchMetrics(node.watches),
    () => quotaMetrics(requests.quotas.uses),
    clusterMetrics(node.overview, clock),
    entropyMetrics(repair.entropy, cluster)
  ]
  for (const table of tables) metrics.expose(table)
}
