import { setTimeout } from 'node:timers/promises'
import type { Log } from '../../core/ports.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { Requests } from '../data/open-requests.ts'
import type { Peers } from '../peers/peers.ts'
import type { Lifecycle } from './lifecycle.ts'
import type { Replica } from './open-replica.ts'

/** The parts of a node whose start is logged. */
interface StartingNode {
  readonly log: Log
  readonly lifecycle: Lifecycle
  readonly cluster: Pick<ClusterState, 'id'>
  readonly peers: Pick<Peers, 'refusals'>
  readonly requests: Pick<Requests, 'shortage'>
  readonly replica: Pick<Replica, 'standings'>
}

const sleep = (ms: number) => setTimeout(ms, null, { ref: false })
const peersStartWithinMs = 10_000

/** Logs why a started node does not serve everything yet, and when it does. */
export function logStartup(node: StartingNode): void {
  if (!node.lifecycle.isReady) void logReadiness(node)
  void logShortage(node)
  void logCatchUp(node)
}

async function logReadiness({ log, lifecycle }: StartingNode): Promise<void> {
  log.info({ reason: lifecycle.unreadiness }, 'not ready yet')
  while (!lifecycle.isReady && !lifecycle.isStopping) await sleep(100)
  if (lifecycle.isReady) log.info({}, 'ready')
}

async function logShortage({
  log,
  lifecycle,
  cluster,
  peers,
  requests
}: StartingNode): Promise<void> {
  await sleep(peersStartWithinMs)
  const shortage = requests.shortage()
  if ((shortage === null && cluster.id !== null) || lifecycle.isStopping) return
  // If peers refuse this node, the advice to run a smaller cluster would be wrong.
  const reason = peers.refusals[0]?.detail ?? (lifecycle.isReady ? shortage : null)
  if (reason === null) log.info({ reason: lifecycle.unreadiness }, 'waiting for the other nodes')
  else log.warn({ reason }, 'too few nodes')
}

async function logCatchUp({ log, lifecycle, replica }: StartingNode): Promise<void> {
  let wasBehind = false
  while (!lifecycle.isStopping) {
    const partitions = replica.standings.partitionsBehind
    if (partitions > 0 && !wasBehind) {
      log.warn(
        { partitions },
        'the data directory is empty or an old copy: this node serves no reads of these partitions until it has caught up'
      )
    } else if (partitions === 0 && wasBehind) {
      log.info({}, 'this node has caught up and serves reads again')
    }
    wasBehind = partitions > 0
    await sleep(1000)
  }
}
