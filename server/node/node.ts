import type { NodeBackup } from '../../backup/node-backup.ts'
import type { ForegroundLatency } from '../../repair/pacing/foreground-latency.ts'
import type { SpaceReclaim } from '../../storage/leveldb/space-reclaim.ts'
import type { Requests } from '../data/open-requests.ts'
import type { Founding } from '../membership/founding.ts'
import type { OverviewService } from '../status/overview-service.ts'
import type { Watches } from '../watch/watches.ts'
import type { Lifecycle } from './lifecycle.ts'
import type { NodeCore } from './open-core.ts'
import type { NodeRepair } from './open-repair.ts'
import type { QuarantineAdmin } from './quarantine-admin.ts'
import type { RepairParts } from './repair-parts.ts'

/** The parts of a node that the overview and the backups build on. */
export interface NodeParts extends NodeCore, RepairParts {
  readonly id: string
  readonly data: Requests['data']
  readonly membership: NodeRepair['membership']
  readonly watches: Watches
  readonly repair: NodeRepair
  readonly reclaim: SpaceReclaim
  readonly founding: Founding
  readonly foreground: ForegroundLatency
  readonly quarantine: QuarantineAdmin
  readonly lifecycle: Lifecycle
}

/**
 * One running node: the parts that the routes, metrics and peer handlers use. Production and the simulator both build it
 * with `createNode`.
 */
export interface Node extends NodeParts {
  readonly overview: OverviewService
  readonly backup: NodeBackup
}

/** Dials the peers, joins the cluster and starts the background work. */
export async function startNode(node: Node): Promise<void> {
  const { disk, cluster, peers, founding, repair, lifecycle } = node
  // Repair starts once the node has a ring. An empty node may hold rows and hints if it has lost only its metadata, and
  // must leave them alone until then.
  let isRepairing = false
  const startRepair = () => {
    if (isRepairing || lifecycle.isStopping || cluster.id === null) return
    isRepairing = true
    repair.start()
    repair.ballots.catchUps.start(founding.hasTakenPart)
  }
  await disk.start()
  cluster.announceSelf()
  peers.start()
  cluster.onChange(startRepair)
  startRepair()
  node.requests.transitions.start()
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
  node.requests.commands.beginStop()
  void node.peers.announceCondition()
}

/** Stops the node and records a clean stop. */
export async function stopNode(node: Node): Promise<void> {
  const { founding, disk, repair, peers, store } = node
  node.lifecycle.noteStopping()
  node.watches.subscriptions.stop()
  node.requests.transitions.stop()
  founding.stop()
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
