import type { Member } from '../../ring/member.ts'
import { partitionOf } from '../../ring/ring-position.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { backupTimeKind } from '../cluster/backup-time.ts'
import { ClusterState } from '../cluster/cluster-state.ts'
import { DataDirectory } from '../cluster/data-directory.ts'
import { Eras } from '../cluster/eras.ts'
import { featureLevelMaxOf } from '../cluster/feature-level.ts'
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
  const { config, log } = ports
  const { store } = storage
  const { partitions } = config.cluster
  const memory = new RequestMemory(config, ports.clock, ports.timers)
  const self = describeSelf(ports)
  const cluster = new ClusterState(
    { self, ring: { partitions, replication: replicationOf(config.replication) }, log },
    await openTable(store, () => !storage.accepts('value'))
  )
  cluster.standing.load(store)
  const directory = new DataDirectory(store, ports.directoryMark)
  await directory.recognize(cluster, log)
  if (directory.isUnconfirmed || ports.isSalvaged) cluster.standing.noteOutdated()
  const peers = new Peers(
    { ...peerOptions(ports), linkTimers: storage.timersAfterReads, memory, directory },
    cluster
  )
  const links = { ...ports, selfId: self.id, cluster, peers }
  const relays = new Relays({ ...links, batchMs: config.replication.regionBatchMs })
  const clock = openClock(ports, store, cluster, peers)
  const partitionOfKey = (key: ObjectKey) => partitionOf(key.ringPosition, partitions)
  return {
    ...links,
    ...storage,
    /** The cluster's clock, which replaces that of the machine. */
    clock,
    eras: new Eras(cluster.table, clock, (record) => spread(links, [record], toAllNodes)),
    backupTimes: cluster.table.register(backupTimeKind),
    relays,
    directory,
    memory,
    partitions,
    /** How often background work checks for something to do. */
    pollMs: Math.min(Math.max(config.cluster.heartbeatMs, pollMsMin), pollMsMax),
    generations: cluster.generations,
    agreedMs: () => clock.agreedMs(),
    ring: () => cluster.ring,
    isRingUnknown: () => cluster.id === null,
    isChanging: () => cluster.ring.phase !== 'settled',
    partitionOf: partitionOfKey,
    replicasOf: (key: ObjectKey) => cluster.ring.replicas(partitionOfKey(key)),
    isReplica: (partition: number) => cluster.ring.holds(partition, config.node.id),
    regionOf: (id: string) => cluster.ring.regionOf(id),
    isUp: (id: string) => peers.isUp(id),
    isFar: (id: string) => cluster.isFar(id),
    keysIn: (partition: number) => storage.trees.keysIn(partition),
    changesIn: (partition: number) => storage.trees.of(partition).changes
  }
}

function peerOptions(ports: NodePorts) {
  const { config, release } = ports
  const { name: clusterName, partitions, heartbeatMs } = config.cluster
  const { id: nodeId, peer: peerAddress } = describeSelf(ports)
  return {
    ...ports,
    listenAddress: config.node.peer,
    seeds: config.seeds,
    heartbeatMs,
    compression: config.replication.regionCompression,
    self: {
      ...spokenVersions,
      featureLevelMax: featureLevelMaxOf(config),
      clusterName,
      partitions,
      nodeId,
      release,
      process: ports.random.bytes(processIdBytes),
      peerAddress,
      replicas: describeReplication(replicationOf(config.replication))
    }
  }
}

function describeSelf({ config, sharedHttp }: NodePorts): Omit<Member, 'version' | 'state'> {
  const { node } = config
  return {
    id: node.id,
    http: node.advertiseHttp ?? node.http,
    sharedHttp,
    peer: node.advertisePeer ?? node.peer,
    host: node.host ?? node.id,
    zone: node.zone,
    region: node.region,
    weight: node.weight
  }
}
