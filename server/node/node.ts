import type { ForegroundLatency } from '../../repair/pacing/foreground-latency.ts'
import type { AtomicWrites } from '../atomic/atomic-writes.ts'
import type { DataService } from '../data/data-service.ts'
import type { Requests } from '../data/open-requests.ts'
import type { MembershipAdmin } from '../membership/membership-admin.ts'
import type { History } from '../status/history/history.ts'
import type { Watches } from '../watch/watches.ts'
import type { NodeMetrics } from './metrics/node-metrics.ts'
import type { NodePorts } from './node-ports.ts'
import type { HintedHandoff } from './open-hints.ts'
import type { KeyPlacement, NodeNetwork } from './open-network.ts'
import type { Operations } from './open-operations.ts'
import type { NodeRepair } from './open-repair.ts'
import type { Replica } from './open-replica.ts'
import type { NodeStorage } from './open-storage.ts'

type GivenParts = Pick<
  NodePorts,
  'config' | 'settings' | 'release' | 'keys' | 'tls' | 'timers' | 'random' | 'log' | 'auditLog'
>

/** One running node. Production and the simulator both build it with `createNode`, which shows what each part needs. */
export interface Node extends GivenParts, NodeStorage, NodeNetwork, KeyPlacement, Operations {
  /** Equal to `selfId`, by which the parts that also name other nodes know it. */
  readonly id: string
  readonly metrics: NodeMetrics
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
  readonly atomic: AtomicWrites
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
  node.health.start(
    { isReady: () => node.lifecycle.hasVotes, isRestart: cluster.id !== null },
    () => [...node.handoff.store.targets, ...repair.service.lackingPeers]
  )
  cluster.onChange(startRepair)
  startRepair()
  node.requests.transitions.start()
  node.requests.quotas.start()
  node.overview.start()
  node.backup.schedule.start()
  node.reclaim.start()
  node.mover.start()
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
  const stopped = [node.backup.stop(), node.reclaim.stop(), node.mover.stop()]
  disk.close()
  node.throttle.close()
  await Promise.all([repair.stop(), ...stopped])
  await peers.close()
  await store.close()
}
