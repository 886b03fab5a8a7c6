import { idsOf } from '../../core/lists.ts'
import { amount } from '../../core/wording.ts'
import { commandName } from '../../server/process/package-root.ts'
import { failedExit } from '../common/exit.ts'
import { followRepair, showRepairProgress, showRepairSummary } from '../repair/progress.ts'
import { type DemoCluster, type Say, showNodeIds } from './demo-cluster.ts'
import { differingPartitions, readTrees } from './differing-partitions.ts'
import { diverge } from './diverge.ts'
import { fill } from './fill.ts'
import { cut, heal, requireNoCut, slow } from './network-faults.ts'
import type { NodeProcess } from './node-process.ts'

/** A command to a running demo. If `node` is null, the demo chooses. */
export type DemoCommand =
  | { readonly kind: 'kill' | 'revive' | 'cut'; readonly node: string | null }
  | { readonly kind: 'slow'; readonly node: string | null; readonly roundTripMs: number }
  | { readonly kind: 'diverge'; readonly node: string | null; readonly keys: number }
  | { readonly kind: 'fill'; readonly keys: number }
  | { readonly kind: 'repair' | 'heal' | 'add' }

export type RunCommand = (command: DemoCommand, say: Say) => Promise<object>

/**
 * Returns a function that runs commands on a demo, one at a time, and returns the document for `--json`. It throws CliExit
 * if the command is not possible now.
 */
export function demoActions(cluster: DemoCluster): RunCommand {
  /** Nodes that have diverged since the last successful repair. */
  const diverged = new Set<NodeProcess>()
  let busyWith: string | null = null
  return async (command, say) => {
    if (busyWith !== null) throw failedExit(`the demo is still busy with ${busyWith}; try later`)
    busyWith = command.kind
    try {
      return await run(command, cluster, diverged, say)
    } finally {
      busyWith = null
    }
  }
}

async function run(
  command: DemoCommand,
  cluster: DemoCluster,
  diverged: Set<NodeProcess>,
  say: Say
): Promise<object> {
  if (['add', 'revive', 'diverge', 'fill', 'repair'].includes(command.kind)) requireNoCut(cluster)
  switch (command.kind) {
    case 'add':
      return add(cluster, say)
    case 'kill':
      return kill(cluster, command.node, say)
    case 'revive':
      return revive(cluster, command.node, diverged, say)
    case 'cut':
      return cut(cluster, runningNode(cluster, command.node), say)
    case 'slow':
      return slow(cluster, runningNode(cluster, command.node), command.roundTripMs, say)
    case 'heal':
      return heal(cluster, say)
    case 'fill':
      requireAllRunning(cluster)
      // The other commands restart the last node, which would then forget this load.
      return fill(runningNode(cluster, cluster.running[0]?.id ?? null), command.keys, say)
    case 'diverge': {
      const node = nodeToDiverge(cluster, command.node)
      const result = await diverge(cluster, node, command.keys, say)
      diverged.add(node)
      return result
    }
    case 'repair':
      return repairDemo(cluster, diverged, say)
  }
}

async function add(cluster: DemoCluster, say: Say) {
  const { id, url } = await cluster.add()
  say(`started ${id} at ${url}`)
  say(`  to give it partitions: ${commandName} node join ${id} --now --node ${url}`)
  return { added: id }
}

async function kill(cluster: DemoCluster, id: string | null, say: Say) {
  const node = runningNode(cluster, id)
  if (cluster.running.length === 1) {
    throw failedExit(`${node.id} is the last running node; Ctrl-C stops the demo`)
  }
  await cluster.kill(node)
  say(`killed ${node.id} (SIGKILL); still running: ${showNodeIds(cluster.running)}`)
  return { killed: node.id }
}

async function revive(
  cluster: DemoCluster,
  id: string | null,
  diverged: ReadonlySet<NodeProcess>,
  say: Say
) {
  const wanted = id === null ? cluster.nodes : [cluster.node(id)]
  const nodes = wanted.filter((node) => !node.isRunning)
  await cluster.start(nodes)
  // Repair stays paused while a node has diverged. Otherwise a node may have been down when the demo resumed it.
  if (diverged.size === 0) for (const { client } of nodes) await client.switchRepair('resume')
  if (nodes.length === 0) say(`${id ?? 'every node'} is running`)
  else say(`restarted ${showNodeIds(nodes)}; the other nodes deliver the missed writes`)
  return { revived: idsOf(nodes) }
}

function requireAllRunning({ down: [down] }: DemoCluster): void {
  if (down)
    throw failedExit(`all nodes must run for this; first: ${commandName} demo revive ${down.id}`)
}

function nodeToDiverge(cluster: DemoCluster, id: string | null): NodeProcess {
  requireAllRunning(cluster)
  if (cluster.nodes.length === 1) throw failedExit('this needs at least two nodes')
  return runningNode(cluster, id)
}

/** Returns the running node with this id. The default is the last one, because users copy the address of the first. */
function runningNode(cluster: DemoCluster, id: string | null): NodeProcess {
  const node = id === null ? cluster.running.at(-1) : cluster.node(id)
  if (node?.isRunning) return node
  throw failedExit(`${id ?? 'the node'} is not running; see ${commandName} demo revive`)
}

/**
 * Repairs the diverged nodes one at a time, resumes background repair, and reports whether the replicas are equal. That is
 * enough, because each of them compares itself with all other replicas.
 */
async function repairDemo(cluster: DemoCluster, diverged: Set<NodeProcess>, say: Say) {
  const nodes = diverged.size === 0 ? cluster.running : [...diverged]
  const repairs = []
  for (const { id, client } of nodes.filter((node) => node.isRunning)) {
    say(`${id} compares its partitions with the other replicas`)
    const runId = await client.startRepair()
    const last = await followRepair(client, runId, cluster.signal, (run, rate, isLineDue) => {
      if (isLineDue) say(`  ${showRepairProgress(run, rate)}`)
    })
    for (const line of showRepairSummary(last).split('\n')) say(`  ${line}`)
    repairs.push(last)
  }
  for (const { client } of cluster.running) await client.switchRepair('resume')
  const trees = await readTrees(cluster.running, cluster.signal)
  const differing = differingPartitions(trees).length
  const all = new Set(trees.map(({ partition }) => partition)).size
  const equal =
    cluster.down.length === 0
      ? `all replicas are equal: ${all} of ${all} roots`
      : `the running replicas are equal; down and not compared: ${showNodeIds(cluster.down)}`
  const result = differing === 0 ? equal : `${amount(differing, 'partition')} of ${all} differ`
  say(`${result}; background repair resumed`)
  if (differing === 0) diverged.clear()
  return { repairs, partitionsDiffering: differing }
}
