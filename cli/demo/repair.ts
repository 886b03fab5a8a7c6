import { setTimeout as delay } from 'node:timers/promises'
import { differingPartitions, readTrees } from '../../bench/cluster/read-trees.ts'
import type { RepairRunStatus } from '../../client/index.ts'
import { count } from '../common/format.ts'
import { progressLine, RepairProgress, runSummary } from '../repair/progress.ts'
import type { DemoCluster } from './cluster.ts'
import type { DemoNode } from './node.ts'

const pollMs = 50
const progressEveryMs = 1000

export interface DemoRepair {
  readonly repairs: readonly RepairRunStatus[]
  readonly partitionsDiffering: number
}

/**
 * Has each of the nodes that are `asked` compare all that it shares with the others and bring both sides together, lets
 * background repair go on again on every node, and says whether the replicas are equal then.
 */
export async function repairDemo(
  cluster: DemoCluster,
  asked: readonly DemoNode[],
  say: (line: string) => void
): Promise<DemoRepair> {
  const repairs: RepairRunStatus[] = []
  for (const node of asked) {
    if (!node.isRunning) continue
    say(`${node.plan.id} compares what it shares with the others`)
    repairs.push(await follow(node, say))
  }
  for (const { client } of cluster.running) await client.switchRepair('resume')
  const trees = await Promise.all(cluster.running.map(({ url }) => readTrees(url, false)))
  const differing = differingPartitions(trees).length
  const all = new Set(trees.flat().map(({ partition }) => partition)).size
  const down = cluster.nodes.filter(({ isRunning }) => !isRunning).map(({ plan }) => plan.id)
  const equal =
    down.length === 0
      ? `all replicas are equal: ${all} of ${all} roots`
      : `what runs is equal; not compared, being down: ${down.join(', ')}`
  const result = differing === 0 ? equal : `${count(differing, 'partition')} of ${all} differ`
  say(`${result}; background repair goes on`)
  return { repairs, partitionsDiffering: differing }
}

async function follow(node: DemoNode, say: (line: string) => void): Promise<RepairRunStatus> {
  const { client } = node
  const id = await client.startRepair()
  let saidAt = performance.now()
  const progress = new RepairProgress(saidAt)
  for (;;) {
    const run = await client.repairRun(id)
    if (run.state !== 'running') {
      for (const line of runSummary(run).split('\n')) say(`  ${line}`)
      return run
    }
    const now = performance.now()
    const seen = progress.observe(run, now)
    if (now - saidAt >= progressEveryMs) {
      saidAt = now
      say(`  ${progressLine(run, seen)}`)
    }
    await delay(pollMs)
  }
}
