import { setTimeout } from 'node:timers/promises'
import type { Node } from './node.ts'

const sleep = (ms: number) => setTimeout(ms, null, { ref: false })
const peersStartWithinMs = 10_000

/** Logs why a started node does not serve everything yet, and when it does. */
export function logStartup(node: Node): void {
  if (!node.lifecycle.isReady) void logReadiness(node)
  void logShortage(node)
  void logCatchUp(node)
}

async function logReadiness(node: Node): Promise<void> {
  node.log.info({ reason: node.lifecycle.unreadiness }, 'not ready yet')
  while (!node.lifecycle.isReady && !node.lifecycle.isStopping) await sleep(100)
  if (node.lifecycle.isReady) node.log.info({}, 'ready')
}

async function logShortage(node: Node): Promise<void> {
  await sleep(peersStartWithinMs)
  const shortage = node.requests.shortage()
  if ((shortage === null && node.cluster.id !== null) || node.lifecycle.isStopping) return
  // If peers refuse this node, the advice to run a smaller cluster would be wrong.
  const reason = node.peers.refusals[0]?.detail ?? (node.lifecycle.isReady ? shortage : null)
  if (reason === null)
    node.log.info({ reason: node.lifecycle.unreadiness }, 'waiting for the other nodes')
  else node.log.warn({ reason }, 'too few nodes')
}

async function logCatchUp(node: Node): Promise<void> {
  let wasBehind = false
  while (!node.lifecycle.isStopping) {
    const partitions = node.replica.standings.partitionsBehind
    if (partitions > 0 && !wasBehind) {
      node.log.warn(
        { partitions },
        'the data directory is empty or an old copy: this node serves no reads of these partitions until it has caught up'
      )
    } else if (partitions === 0 && wasBehind) {
      node.log.info({}, 'this node has caught up and serves reads again')
    }
    wasBehind = partitions > 0
    await sleep(1000)
  }
}
