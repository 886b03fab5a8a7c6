import { differingPartitions, readTrees } from '../bench/cluster/compare-replicas.ts'
import type { NodeProcess } from '../bench/cluster/node-process.ts'
import { count } from '../common/format.ts'
import { followRepair, progressLine, runSummary } from '../repair/progress.ts'
import { type DemoCluster, listIds, type Say } from './cluster.ts'

/** Repairs the nodes one at a time, resumes background repair, and reports whether the replicas are equal. */
export async function repairDemo(cluster: DemoCluster, nodes: readonly NodeProcess[], say: Say) {
  const repairs = []
  for (const { id, client } of nodes.filter((node) => node.isRunning)) {
    say(`${id} compares its partitions with the other replicas`)
    const runId = await client.startRepair()
    const last = await followRepair(client, runId, cluster.signal, (run, progress, isLineDue) => {
      if (isLineDue) say(`  ${progressLine(run, progress)}`)
    })
    for (const line of runSummary(last).split('\n')) say(`  ${line}`)
    repairs.push(last)
  }
  for (const { client } of cluster.running) await client.switchRepair('resume')
  const trees = await readTrees(cluster.running, cluster.signal)
  const differing = differingPartitions(trees).length
  const all = new Set(trees.map(({ partition }) => partition)).size
  const equal =
    cluster.down.length === 0
      ? `all replicas are equal: ${all} of ${all} roots`
      : `the running replicas are equal; down and not compared: ${listIds(cluster.down)}`
  const result = differing === 0 ? equal : `${count(differing, 'partition')} of ${all} differ`
  say(`${result}; background repair resumed`)
  return { repairs, partitionsDiffering: differing }
}
