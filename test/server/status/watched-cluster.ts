import assert from 'node:assert/strict'
import type { Overview } from '../../../server/status/schemas.ts'
import type { OperatedCluster } from '../membership/operated-cluster.ts'

/** Lets virtual time pass. */
export async function wait(cluster: OperatedCluster, ms: number): Promise<void> {
  await cluster.sim.time.runUntil(() => false, ms)
}

export function describeFrom(cluster: OperatedCluster, id: string) {
  return cluster.sim.settle(cluster.node(id).overview.collect())
}

/** Asserts that every running node describes the cluster alike, and returns that description. */
export async function agreedOverview(cluster: OperatedCluster): Promise<Overview> {
  await wait(cluster, 300)
  const all = await cluster.sim.settle(
    Promise.all(cluster.running.map((n) => n.overview.collect()))
  )
  const [first, ...others] = all.map(({ overview, map }) => {
    const { health, replicas, findings, waits, history } = overview
    return { health, replicas, findings, waits, history, map }
  })
  for (const other of others) assert.deepEqual(other, first)
  return all[0]?.overview ?? assert.fail('no node runs')
}

/** Runs a repair on a node to its end. */
export async function repairOn(cluster: OperatedCluster, id: string, dryRun = false) {
  const { runs } = cluster.node(id).repair.service
  const run = runs.start({ mode: 'incremental', dryRun, partitions: null })
  await cluster.until('the repair ends', () => runs.status(run.id).state !== 'running')
}
