import { idsOf } from '../../core/lists.ts'
import { commandName } from '../../server/process/package-root.ts'
import { failedExit } from '../common/exit.ts'
import { waitFor, waitForMembers } from '../common/wait-for.ts'
import { type DemoCluster, type Say, showNodeIds } from './demo-cluster.ts'
import type { NodeProcess } from './node-process.ts'

/** Cuts a node off from the others, and waits until both sides have noticed. Its clients still reach it. */
export async function cut(cluster: DemoCluster, node: NodeProcess, say: Say) {
  const others = othersOf(cluster, node)
  cluster.network.setFault(node, { kind: 'cut' })
  await waitFor('the nodes to notice the cut', cluster.signal, async () => {
    const seen = others.flatMap((other) => [seesUp(other, node), seesUp(node, other)])
    return !(await Promise.all(seen)).includes(true)
  })
  say(`cut ${node.id} off from ${showNodeIds(others)}; clients still reach it at ${node.url}`)
  return { cut: node.id }
}

/** Delays the traffic between a node and the others. */
export function slow(cluster: DemoCluster, node: NodeProcess, roundTripMs: number, say: Say) {
  const others = othersOf(cluster, node)
  cluster.network.setFault(node, { kind: 'slow', roundTripMs })
  say(`a round trip between ${node.id} and ${showNodeIds(others)} now takes ${roundTripMs} ms`)
  say(`  the other nodes avoid it within seconds. To see that, run: ${commandName} status`)
  return { slowed: node.id, roundTripMs }
}

/** Ends all faults of the network, and waits until the running nodes see each other. */
export async function heal(cluster: DemoCluster, say: Say) {
  const { network, running, signal } = cluster
  const nodes = network.faulty
  for (const node of nodes) network.setFault(node, null)
  await waitForMembers(running, signal)
  if (nodes.length === 0) say('the network has no fault')
  else say(`the links of ${showNodeIds(nodes)} work again; the nodes deliver the missed writes`)
  return { healed: idsOf(nodes) }
}

/** Refuses a command that waits for all nodes while one of them is cut off. Errors: CliExit. */
export function requireNoCut({ network }: DemoCluster): void {
  const nodes = network.faulty.filter((node) => network.isCut(node))
  if (nodes.length > 0)
    throw failedExit(
      `this needs all links to work, and ${showNodeIds(nodes)} is cut off; first: ${commandName} demo heal`
    )
}

function othersOf({ running }: DemoCluster, node: NodeProcess): NodeProcess[] {
  const others = running.filter((other) => other !== node)
  if (others.length === 0) throw failedExit('this needs at least two running nodes')
  return others
}

async function seesUp(observer: NodeProcess, { id }: NodeProcess): Promise<boolean> {
  const { cluster } = await observer.client.status({ local: true })
  return cluster.members.some((member) => member.id === id && member.up)
}
