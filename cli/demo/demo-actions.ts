import { commandName } from '../../server/process/package-root.ts'
import { failedExit } from '../common/exit.ts'
import { showCount } from '../common/format.ts'
import { followRepair, showRepairProgress, showRepairSummary } from '../repair/progress.ts'
import { type DemoCluster, type Say, showNodeIds } from './demo-cluster.ts'
import { differingPartitions, readTrees } from './differing-partitions.ts'
import { diverge } from './diverge.ts'
import type { NodeProcess } from './node-process.ts'

/** A command to a running demo. If `node` is null, the demo chooses. */
export type DemoCommand =
  | { readonly kind: 'kill' | 'revive'; readonly node: string | null }
  | { readonly kind: 'diverge'; readonly node: string | null; readonly keys: number }
  | { readonly kind: 'repair' }

/** Runs commands on a demo, one at a time. */
export class DemoActions {
  readonly #cluster: DemoCluster
  /** Nodes that have diverged since the last successful repair. */
  readonly #diverged = new Set<NodeProcess>()
  #busyWith: string | null = null

  constructor(cluster: DemoCluster) {
    this.#cluster = cluster
  }

  /** Returns the document for `--json`. Throws CliExit if the command is not possible now. */
  async run(command: DemoCommand, say: Say): Promise<object> {
    if (this.#busyWith !== null) refuse(`the demo is still busy with ${this.#busyWith}; try later`)
    this.#busyWith = command.kind
    try {
      if (command.kind === 'repair') return await this.#repair(say)
      if (command.kind === 'diverge') return await this.#diverge(command.node, command.keys, say)
      if (command.kind === 'kill') return await this.#kill(command.node, say)
      return await this.#revive(command.node, say)
    } finally {
      this.#busyWith = null
    }
  }

  async #kill(id: string | null, say: Say) {
    const node = this.#runningNode(id)
    if (this.#cluster.running.length === 1) {
      refuse(`${node.id} is the last running node; Ctrl-C stops the demo`)
    }
    await this.#cluster.kill(node)
    say(`killed ${node.id} (SIGKILL); still running: ${showNodeIds(this.#cluster.running)}`)
    return { killed: node.id }
  }

  async #revive(id: string | null, say: Say) {
    const wanted = id === null ? this.#cluster.nodes : [this.#cluster.node(id)]
    const nodes = wanted.filter((node) => !node.isRunning)
    await this.#cluster.start(nodes)
    // A node may have been down when the demo resumed background repair.
    if (this.#diverged.size === 0) {
      for (const { client } of nodes) await client.switchRepair('resume')
    }
    if (nodes.length === 0) say(`${id ?? 'every node'} is running`)
    else say(`restarted ${showNodeIds(nodes)}; the other nodes deliver the missed writes`)
    return { revived: nodes.map((node) => node.id) }
  }

  async #diverge(id: string | null, keys: number, say: Say) {
    const [down] = this.#cluster.down
    if (down) refuse(`all nodes must run for this; first: ${commandName} demo revive ${down.id}`)
    if (this.#cluster.nodes.length === 1) refuse('this needs at least two nodes')
    const node = this.#runningNode(id)
    const result = await diverge(this.#cluster, node, keys, say)
    this.#diverged.add(node)
    return result
  }

  /** Repairs the diverged nodes. That is enough, because each of them compares itself with all other replicas. */
  async #repair(say: Say) {
    const nodes = this.#diverged.size === 0 ? this.#cluster.running : [...this.#diverged]
    const result = await repairDemo(this.#cluster, nodes, say)
    if (result.partitionsDiffering === 0) this.#diverged.clear()
    return result
  }

  /**
   * Returns the running node with this id. The default is the last one, because users copy the address of the first.
   */
  #runningNode(id: string | null): NodeProcess {
    const node = id === null ? this.#cluster.running.at(-1) : this.#cluster.node(id)
    if (!node?.isRunning)
      refuse(`${id ?? 'the node'} is not running; see ${commandName} demo revive`)
    return node
  }
}

function refuse(message: string): never {
  throw failedExit(message)
}

/** Repairs the nodes one at a time, resumes background repair, and reports whether the replicas are equal. */
async function repairDemo(cluster: DemoCluster, nodes: readonly NodeProcess[], say: Say) {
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
  const result = differing === 0 ? equal : `${showCount(differing, 'partition')} of ${all} differ`
  say(`${result}; background repair resumed`)
  return { repairs, partitionsDiffering: differing }
}
