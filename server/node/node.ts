import type { NodeBackup } from '../../backup/node-backup.ts'
import type { Log, RandomSource, Timers } from '../../core/ports.ts'
import type { ClusterKeys } from '../../core/secrets.ts'
import type { ForegroundLatency } from '../../repair/pacing/foreground-latency.ts'
import type { BucketCounts } from '../../storage/counts/bucket-counts.ts'
import type { SpaceCounters } from '../../storage/leveldb/space-counters.ts'
import type { SpaceReclaim } from '../../storage/leveldb/space-reclaim.ts'
import type { WriteThrottle } from '../../storage/leveldb/write-throttle.ts'
import type { IndexCheck } from '../../storage/merkle/index-check.ts'
import type { KeyLog } from '../../storage/merkle/key-log.ts'
import type { MerkleTrees } from '../../storage/merkle/merkle-trees.ts'
import type { TreeKeeper } from '../../storage/merkle/tree-keeper.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { QuarantineAdmin } from '../admin/quarantine-admin.ts'
import type { ClusterClock } from '../cluster/cluster-clock.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { Eras } from '../cluster/eras.ts'
import type { Config } from '../config/schema.ts'
import type { DataService } from '../data/data-service.ts'
import type { Requests } from '../data/open-requests.ts'
import type { Health } from '../health/health.ts'
import type { Founding } from '../membership/founding.ts'
import type { MembershipAdmin } from '../membership/membership-admin.ts'
import type { Peers } from '../peers/peers.ts'
import type { Relays } from '../peers/regions/relays.ts'
import type { DiskWatch } from '../process/disk-watch.ts'
import type { LiveSettings } from '../process/live-settings.ts'
import type { RequestMemory } from '../process/request-memory.ts'
import type { History } from '../status/history/history.ts'
import type { OverviewService } from '../status/overview-service.ts'
import type { NodeTls } from '../tls/node-tls.ts'
import type { Watches } from '../watch/watches.ts'
import type { Lifecycle } from './lifecycle.ts'
import type { NodeMetrics } from './metrics/node-metrics.ts'
import type { HintedHandoff } from './open-hints.ts'
import type { NodeNetwork } from './open-network.ts'
import type { NodeRepair } from './open-repair.ts'
import type { Replica } from './open-replica.ts'
import type { StorageState } from './open-storage.ts'

/**
 * One running node. Production and the simulator both build it with `createNode`, which shows what each part needs. The
 * parts are listed from the bottom up: a part is built only from parts that stand before it.
 */
export interface Node {
  readonly id: string
  /** Equal to `id`. The parts that also name other nodes know the node's id by this name. */
  readonly selfId: string

  // What the process has given to the node. `NodePorts` describes these.
  readonly config: Config
  readonly settings: LiveSettings | null
  readonly release: string
  readonly keys: ClusterKeys
  readonly tls: NodeTls
  readonly timers: Timers
  readonly random: RandomSource
  readonly log: Log
  readonly auditLog: Log
  readonly metrics: NodeMetrics

  // The storage. `NodeStorage` describes these.
  readonly store: Store
  readonly trees: MerkleTrees
  readonly keeper: TreeKeeper
  readonly keyLog: KeyLog
  readonly counts: BucketCounts
  readonly indexCheck: IndexCheck
  readonly disk: DiskWatch
  readonly space: SpaceCounters
  readonly throttle: WriteThrottle
  readonly storageState: StorageState

  // The cluster and the links to its members. `NodeNetwork` describes these.
  readonly cluster: ClusterState
  readonly peers: Peers
  readonly health: Health
  readonly relays: Relays
  readonly clock: ClusterClock
  readonly eras: Eras
  readonly backupTimes: NodeNetwork['backupTimes']
  readonly memory: RequestMemory
  readonly partitions: number
  readonly partitionOf: (key: ObjectKey) => number
  /** Whether this node holds the partition in the current ring. */
  readonly isReplica: (partition: number) => boolean

  readonly replica: Replica
  /** Measures the latency of clients' requests, by which background repair is paced. */
  readonly foreground: ForegroundLatency
  readonly handoff: HintedHandoff
  readonly requests: Requests
  /** Serves the gets, puts and deletes of clients. */
  readonly data: DataService
  /** The recent events of the cluster. */
  readonly history: History
  readonly repair: NodeRepair
  /** Plans and drives changes of the members. */
  readonly membership: MembershipAdmin
  readonly watches: Watches
  /** Founds a new cluster together with the seeds. */
  readonly founding: Founding
  /** Compacts the database to free the space of dead rows. */
  readonly reclaim: SpaceReclaim
  readonly quarantine: QuarantineAdmin
  readonly lifecycle: Lifecycle
  /** Describes the cluster for `anneal status` and the dashboard. */
  readonly overview: OverviewService
  readonly backup: NodeBackup
}

/** Dials the peers, joins the cluster and starts the background work. */
export async function startNode(node: Node): Promise<void> {
  const { disk, cluster, peers, founding, repair, lifecycle } = node
  // Repair starts once the node has a ring. A node that has lost only its metadata still holds rows and hints, and must
  // leave them alone until then.
  let isRepairing = false
  const startRepair = () => {
    if (isRepairing || lifecycle.isStopping || cluster.id === null) return
    isRepairing = true
    repair.start()
    repair.ballots.catchUps.start(founding.hasTakenPart)
  }
  await disk.start()
  cluster.announceSelf()
  // The clock notices a leap by the gap between two readings.
  peers.start(() => node.clock.now())
  node.health.start({ isReady: () => node.lifecycle.hasVotes, isRestart: cluster.id !== null })
  cluster.onChange(startRepair)
  startRepair()
  node.requests.transitions.start()
  node.requests.quotas.start()
  node.overview.start()
  node.backup.schedule.start()
  node.reclaim.start()
  await founding.start()
  lifecycle.started.resolve()
}

/** Reports the node as not ready, so that new requests go elsewhere while it drains. */
export function beginDrain(node: Node): void {
  node.lifecycle.noteStopping()
  node.watches.subscriptions.stop()
  node.relays.stopBatching()
  node.health.noteStopping()
  void node.peers.announceCondition()
}

/** Stops the node and records a clean stop. */
export async function stopNode(node: Node): Promise<void> {
  const { founding, disk, repair, peers, store } = node
  node.lifecycle.noteStopping()
  node.watches.subscriptions.stop()
  node.requests.transitions.stop()
  node.requests.quotas.stop()
  founding.stop()
  node.health.stop()
  repair.ballots.catchUps.stop()
  node.overview.stop()
  // A backup may be waiting for the budget, which ends with repair.
  const stopped = [node.backup.stop(), node.reclaim.stop()]
  disk.close()
  node.throttle.close()
  await Promise.all([repair.stop(), ...stopped])
  await peers.close()
  await store.close()
}
