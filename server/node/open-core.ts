import type { ClusterClock } from '../cluster/cluster-clock.ts'
import type { Member } from '../cluster/cluster-metadata.ts'
import { ClusterState } from '../cluster/cluster-state.ts'
import { DataDirectory } from '../cluster/data-directory.ts'
import { Eras } from '../cluster/eras.ts'
import { openTable } from '../cluster/table/table-rows.ts'
import { describeReplication, replicationOf } from '../config/replicas-setting.ts'
import { Peers } from '../peers/peers.ts'
import { spokenVersions } from '../peers/protocol-versions.ts'
import { Relays } from '../peers/regions/relays.ts'
import { spread } from '../peers/spread-records.ts'
import { RequestMemory } from '../process/request-memory.ts'
import type { NodePorts } from './node-ports.ts'
import { openClock } from './open-clock.ts'
import type { NodeStorage } from './open-storage.ts'

/** The parts that all others build on: the ports, the storage, the cluster and the peer links. */
export type NodeCore = Awaited<ReturnType<typeof openCore>>

const processIdBytes = 16
const toAllNodes = { until: 'all', timeoutMs: 3000 } as const
const pollMsMin = 1000
const pollMsMax = 10_000

/** Loads the cluster's metadata from the storage, and creates the links to the peers. */
export async function openCore(ports: NodePorts, storage: NodeStorage) {
  const { config } = ports
  const memory = new RequestMemory(config, ports.clock, ports.timers)
  const { cluster, peers, relays, directory } = await openCluster(ports, storage, memory)
  const clock = openClock(ports, storage.store, cluster, peers)
  return {
    config,
    keys: ports.keys,
    tls: ports.tls,
    clock,
    eras: openEras({ cluster, peers, timers: ports.timers }, clock),
    timers: ports.timers,
    random: ports.random,
    log: ports.log,
    auditLog: ports.auditLog,
    release: ports.release,
    isSalvaged: ports.isSalvaged,
    usage: ports.usage,
    environment: ports.environment,
    eventLoopDelayMs: ports.eventLoopDelayMs,
    contextEntriesMax: ports.contextEntriesMax,
    metrics: storage.metrics,
    marks: storage.marks,
    disk: storage.disk,
    space: storage.space,
    throttle: storage.throttle,
    store: storage.store,
    trees: storage.trees,
    counts: storage.counts,
    indexCheck: storage.indexCheck,
    keeper: storage.keeper,
    pendingBytesMax: storage.pendingBytesMax,
    fail: storage.fail,
    failure: storage.failure,
    writesRefused: storage.writesRefused,
    accepts: storage.accepts,
    fullDisk: storage.fullDisk,
    onSystemRowDamage: storage.onSystemRowDamage,
    cluster,
    peers,
    relays,
    directory,
    memory,
    selfId: config.node.id,
    partitions: config.cluster.partitions,
    /** How often background work checks for something to do. */
    pollMs: Math.min(Math.max(config.cluster.heartbeatMs, pollMsMin), pollMsMax),
    ring: () => cluster.ring,
    isReplica: (partition: number) => cluster.ring.holds(partition, config.node.id),
    regionOf: (id: string) => cluster.ring.regionOf(id),
    changesIn: (partition: number) => storage.trees.of(partition).changes
  }
}

async function openCluster(ports: NodePorts, storage: NodeStorage, memory: RequestMemory) {
  const { config, log } = ports
  const { store } = storage
  const { partitions } = config.cluster
  const batchMs = config.replication.regionBatchMs
  const self = describeSelf(ports)
  const cluster = new ClusterState(
    {
      self,
      ring: { partitions, replication: replicationOf(config.replication) },
      log
    },
    await openTable(store, () => !storage.accepts('value'))
  )
  cluster.standing.load(store)
  const directory = new DataDirectory(store, ports.directoryMark)
  await directory.recognize(cluster, log)
  if (directory.isUnconfirmed || ports.isSalvaged) cluster.standing.noteOutdated()
  const peers = openPeers(ports, storage, cluster, directory, memory)
  const relays = new Relays({
    clock: ports.clock,
    timers: ports.timers,
    selfId: self.id,
    cluster,
    peers,
    batchMs
  })
  return {
    cluster,
    peers,
    relays,
    directory
  }
}

function openEras(sender: Parameters<typeof spread>[0], clock: ClusterClock): Eras {
  return new Eras(sender.cluster.table, clock, (record) => spread(sender, [record], toAllNodes))
}

function openPeers(
  ports: NodePorts,
  storage: NodeStorage,
  cluster: ClusterState,
  directory: DataDirectory,
  memory: RequestMemory
): Peers {
  const { config, release } = ports
  const { name: clusterName, partitions, heartbeatMs } = config.cluster
  const { id: nodeId, peer: peerAddress } = describeSelf(ports)
  const self = {
    protocolVersion: spokenVersions.protocolVersion,
    latestProtocolVersion: spokenVersions.latestProtocolVersion,
    clusterName,
    partitions,
    nodeId,
    release,
    process: ports.random.bytes(processIdBytes),
    peerAddress,
    replicas: describeReplication(replicationOf(config.replication))
  }
  const compression = config.replication.regionCompression
  return new Peers(
    {
      keys: ports.keys,
      clock: ports.clock,
      timers: ports.timers,
      linkTimers: storage.timersAfterReads,
      random: ports.random,
      transport: ports.transport,
      memory,
      log: ports.log,
      listenAddress: config.node.peer,
      seeds: config.seeds,
      heartbeatMs,
      compression,
      self,
      directory
    },
    cluster
  )
}

function describeSelf({ config, sharedHttp }: NodePorts): Omit<Member, 'version' | 'state'> {
  const { node, replication } = config
  return {
    id: node.id,
    http: node.advertiseHttp ?? node.http,
    sharedHttp,
    peer: node.advertisePeer ?? node.peer,
    host: node.host ?? node.id,
    zone: node.zone ?? '',
    region: node.region ?? (replication.regions === null ? '' : 'default'),
    weight: node.weight
  }
}
