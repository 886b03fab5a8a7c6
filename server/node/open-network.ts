import type { LeaseRecord } from '../../backup/read/restore-lease.ts'
import { idsOf, splitBy } from '../../core/lists.ts'
import type { Timers } from '../../core/ports.ts'
import type { Plain } from '../../core/protobuf.ts'
import type { BackupTime } from '../../proto/gen/anneal/peer/v1/records_pb.ts'
import type { Member } from '../../ring/member.ts'
import type { Ring } from '../../ring/ring.ts'
import { partitionOf } from '../../ring/ring-position.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import { backupTimeKind } from '../cluster/backup-time.ts'
import { ClusterClock } from '../cluster/cluster-clock.ts'
import { ClusterState } from '../cluster/cluster-state.ts'
import { DataDirectory } from '../cluster/data-directory.ts'
import { Eras } from '../cluster/eras.ts'
import { featureLevelMaxOf } from '../cluster/feature-level.ts'
import {
  type RestoreRecord,
  restoreLeaseKind,
  restoreProgressKind
} from '../cluster/restore-records.ts'
import type { Records } from '../cluster/table/records.ts'
import { openTable } from '../cluster/table/table-rows.ts'
import { describeReplication, replicationOf } from '../config/replicas-setting.ts'
import { Health } from '../health/health.ts'
import { spokenVersions } from '../peers/handshake.ts'
import { Peers } from '../peers/peers.ts'
import { Relays } from '../peers/regions/relays.ts'
import { spread } from '../peers/spread-records.ts'
import { RequestMemory } from '../process/request-memory.ts'
import type { NodePorts } from './node-ports.ts'
import type { NodeStorage } from './open-storage.ts'

/** A node's view of its cluster, and its links to the other members. */
export interface NodeNetwork {
  readonly selfId: string
  /** The members, the ring, the buckets and the other gossiped records. */
  readonly cluster: ClusterState
  readonly peers: Peers
  /** Judges whether this node and its peers are fit for a request. */
  readonly health: Health
  /** Sends a write to another region once, for all its replicas there. */
  readonly relays: Relays
  /** The cluster's time. The parts that are built on the network use it instead of the machine's clock. */
  readonly clock: ClusterClock
  readonly eras: Eras
  /** When each node began its latest complete backup. */
  readonly backupTimes: Records<Plain<BackupTime>>
  readonly restoreProgress: Records<RestoreRecord>
  readonly restoreLeases: Records<LeaseRecord>
  readonly directory: DataDirectory
  /** The memory that the requests of clients and peers share. */
  readonly memory: RequestMemory
  readonly placement: KeyPlacement
  /** How often background work checks for something to do. */
  readonly pollMs: number
}

/** Tells where keys belong. Every function answers from the ring that is in force when it is called. */
export interface KeyPlacement {
  readonly partitions: number
  readonly ring: () => Ring
  /** Whether this node belongs to no cluster yet. */
  readonly isRingUnknown: () => boolean
  /** Whether a membership change is in progress. */
  readonly isChanging: () => boolean
  readonly partitionOf: (key: ObjectKey) => number
  readonly replicasOf: (key: ObjectKey) => readonly string[]
  /** Whether this node holds the partition. */
  readonly isReplica: (partition: number) => boolean
}

type NetworkPorts = Pick<
  NodePorts,
  | 'config'
  | 'keys'
  | 'machineClock'
  | 'boot'
  | 'timers'
  | 'random'
  | 'transport'
  | 'log'
  | 'clonedFrom'
  | 'release'
  | 'sharedHttp'
  | 'directoryMark'
  | 'isSalvaged'
>

const processIdBytes = 16
const toAllNodes = { until: 'all', timeoutMs: 3000 } as const
/** The longest time between two heartbeats, as a multiple of their interval. */
const heartbeatJitterMax = 1.1
const pollMsMin = 1000
const pollMsMax = 10_000

/** Loads the cluster's metadata from the storage, and creates the links to the peers. It neither listens nor dials yet. */
export async function openNetwork(
  ports: NetworkPorts,
  { store, storageState, diskDurations, timersAfterReads }: NodeStorage
): Promise<NodeNetwork> {
  const { config, log, machineClock, timers } = ports
  const { partitions, heartbeatMs } = config.cluster
  const memory = new RequestMemory(config, machineClock, timers)
  const self = describeSelf(ports)
  const ring = { partitions, replication: replicationOf(config.replication) }
  const cluster = new ClusterState(
    { self, ring, clonedFrom: ports.clonedFrom, log },
    await openTable(store, () => !storageState.accepts('value'))
  )
  cluster.standing.load(store)
  const directory = new DataDirectory(store, ports.directoryMark)
  await directory.recognize(cluster, log)
  if (directory.isUnconfirmed || ports.isSalvaged) cluster.standing.noteOutdated()
  const peers = openPeers(ports, cluster, memory, directory, timersAfterReads)
  const health = new Health({
    selfId: self.id,
    cluster,
    peers,
    clock: machineClock,
    timers: timersAfterReads,
    log,
    disk: diskDurations,
    accepts: storageState.accepts,
    probeDisk: () => writeMetaQuietly(store, probeRow, '')
  })
  const relays = new Relays({
    selfId: self.id,
    cluster,
    peers,
    isHealthy: (id) => health.stateOf(id) === 'healthy',
    clock: machineClock,
    timers,
    batchMs: config.replication.regionBatchMs
  })
  const clock = openClock(ports, store, cluster, peers)
  return {
    selfId: self.id,
    cluster,
    peers,
    health,
    relays,
    clock,
    eras: new Eras(cluster.table, clock, (record) =>
      spread({ cluster, peers, timers }, [record], toAllNodes)
    ),
    backupTimes: cluster.table.register(backupTimeKind),
    restoreProgress: cluster.table.register(restoreProgressKind),
    restoreLeases: cluster.table.register(restoreLeaseKind),
    directory,
    memory,
    placement: placementOf(cluster, self.id, partitions),
    pollMs: Math.min(Math.max(heartbeatMs, pollMsMin), pollMsMax)
  }
}

function describeSelf({ config, sharedHttp }: NetworkPorts): Omit<Member, 'version' | 'state'> {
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

function openPeers(
  ports: NetworkPorts,
  cluster: ClusterState,
  memory: RequestMemory,
  directory: DataDirectory,
  linkTimers: Timers
): Peers {
  const { config, random } = ports
  const { id: nodeId, peer: peerAddress } = describeSelf(ports)
  const self = {
    ...spokenVersions,
    featureLevelMax: featureLevelMaxOf(config),
    clusterName: config.cluster.name,
    partitions: config.cluster.partitions,
    nodeId,
    release: ports.release,
    process: random.bytes(processIdBytes),
    peerAddress,
    needsTokens: config.http.auth.rootTokenFile !== null,
    replicas: describeReplication(replicationOf(config.replication))
  }
  return new Peers(
    {
      self,
      listenAddress: config.node.peer,
      seeds: config.seeds,
      heartbeatMs: config.cluster.heartbeatMs,
      compression: config.replication.regionCompression,
      transport: ports.transport,
      keys: ports.keys,
      clock: ports.machineClock,
      timers: ports.timers,
      linkTimers,
      random,
      log: ports.log,
      memory,
      directory
    },
    cluster
  )
}

/** Holds the id of the machine's boot, and the cluster's time at that boot. */
const bootRow = 'boot-time'
/** Holds nothing. It is written to see how long a sync takes. */
const probeRow = 'sync-probe'

async function writeMetaQuietly(store: Store, name: string, text: string): Promise<void> {
  try {
    await store.writeMeta(name, Buffer.from(text))
  } catch {
    // The store reports its own failure, which stops the node.
  }
}

/** Connects the cluster's clock to the members and their heartbeats. The saved time survives a restart, but not a reboot. */
function openClock(
  { machineClock, boot, config }: NetworkPorts,
  store: Store,
  cluster: ClusterState,
  peers: Peers
): ClusterClock {
  const ownHost = config.node.host ?? config.node.id
  const isHere = (id: string) => cluster.metadata.members.get(id)?.host === ownHost
  const [savedId, bootMs] = store.readMeta(bootRow)?.toString().split(' ') ?? []
  const clock = new ClusterClock({
    system: machineClock,
    savedOffsetMs: boot !== null && boot.id === savedId ? Number(bootMs) + boot.uptimeMs : null,
    saveOffset(offsetMs) {
      if (boot !== null)
        void writeMetaQuietly(store, bootRow, `${boot.id} ${offsetMs - boot.uptimeMs}`)
    },
    readEveryMs: heartbeatJitterMax * config.cluster.heartbeatMs,
    isOnlyHost: () => cluster.id !== null && cluster.ring.memberIds.every(isHere),
    otherHosts() {
      const up = cluster.others.filter(({ id }) => !isHere(id) && peers.isUp(id))
      return splitBy(up, ({ host }) => host).map(idsOf)
    },
    askPeers: () => peers.alertAll()
  })
  cluster.onChange(() => clock.reconsider())
  clock.reconsider()
  return clock
}

function placementOf(cluster: ClusterState, selfId: string, partitions: number): KeyPlacement {
  const partitionOfKey = (key: ObjectKey) => partitionOf(key.ringPosition, partitions)
  return {
    partitions,
    ring: () => cluster.ring,
    isRingUnknown: () => cluster.id === null,
    isChanging: () => cluster.ring.phase !== 'settled',
    partitionOf: partitionOfKey,
    replicasOf: (key) => cluster.ring.replicas(partitionOfKey(key)),
    isReplica: (partition) => cluster.ring.holds(partition, selfId)
  }
}
