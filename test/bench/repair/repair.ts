import { rm } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { fillBucket } from '../../../cli/bench/fill-bucket.ts'
import { waitForMembers } from '../../../cli/common/wait-for.ts'
import { readTrees } from '../../../cli/demo/differing-partitions.ts'
import { sum } from '../../../core/lists.ts'
import {
  type Cluster,
  type ClusterOptions,
  type Watcher,
  waitForEqualTrees,
  withCluster
} from '../cluster.ts'
import { readCpuMicros } from '../process-cpu.ts'
import { proveEqual, sampleKeys } from './prove-equal.ts'
import {
  type RepairReport,
  type RepairRunReport,
  type RepairScenario,
  summarizeScenario
} from './report.ts'

export interface RepairOptions extends ClusterOptions {
  readonly scenarios: readonly RepairScenario[]
  readonly runs: number
  readonly keys: number
  readonly valueBytes: number
  readonly connections: number
}

/** Only the measured repair may heal the replicas. */
export const withoutHealing = {
  ANNEAL_HINTS__ENABLED: 'false',
  ANNEAL_READ_REPAIR__MODE: 'off',
  ANNEAL_REPAIR__ENABLED: 'false'
}
const bucket = 'bench-repair'
const convergenceMs = 10_000
const sampledKeysPerRun = 30

interface Bench extends RepairOptions, Watcher {
  readonly cluster: Cluster
  /** Some of the keys that were stale, for the final comparison. */
  readonly staleKeys: number[]
}

/**
 * Measures anti-entropy: fills a cluster, then for each scenario makes the third node stale and repairs it. Rejects if a
 * node or a repair fails, or if replicas still differ after a repair.
 */
export function runRepairBenchmark(
  options: RepairOptions,
  watcher: Watcher
): Promise<RepairReport> {
  return withCluster({ ...options, environment: withoutHealing }, watcher, (cluster) =>
    runScenarios({ ...options, ...watcher, cluster, staleKeys: [] })
  )
}

async function runScenarios(bench: Bench): Promise<RepairReport> {
  const { cluster, keys, connections, valueBytes, progress, signal } = bench
  const urls = cluster.map(({ url }) => url)
  await waitForMembers(cluster, signal)
  progress(`writing ${keys} keys`)
  const fillStartMs = performance.now()
  await fillBucket({ urls, bucket, operation: 'put', keys, connections, valueBytes, signal })
  const fillSeconds = (performance.now() - fillStartMs) / 1000
  // Writes that a replica missed during the fill must not count towards the first run.
  await repair(bench)
  await requireEqual(bench, 'the fill', convergenceMs)

  const scenarios = []
  for (const scenario of bench.scenarios) {
    const runs: RepairRunReport[] = []
    for (let run = 1; run <= bench.runs; run++) {
      progress(`${scenario.name}: run ${run} of ${bench.runs}`)
      const rowsNeeded = await makeStale(bench, scenario, run)
      runs.push({ ...(await repair(bench)), rowsNeeded })
      await requireEqual(bench, `${scenario.name}, run ${run}`, 0)
    }
    scenarios.push(summarizeScenario(scenario, runs))
  }
  progress('every node recomputes its trees from its rows')
  const proof = await proveEqual(cluster, bucket, sampleKeys(keys, bench.staleKeys), signal)
  return { fillSeconds, scenarios, proof }
}

/** Stops the third node, overwrites keys or deletes its data, and restarts it. Returns the number of rows it lacks. */
async function makeStale(bench: Bench, { stale }: RepairScenario, run: number): Promise<number> {
  if (stale === 0) return 0
  const { cluster, keys, connections, valueBytes, signal } = bench
  const [first, second, third] = cluster
  await third.stop()
  if (stale === 'all') {
    await rm(third.options.flags.data, { recursive: true, force: true })
  } else {
    // Each run takes other keys. The same keys would sit together in LevelDB's newest tables.
    const from = ((run - 1) * stale) % (keys - stale + 1)
    const plan = { urls: [first.url, second.url], bucket, connections, valueBytes }
    await fillBucket({ ...plan, operation: 'update', keys: stale, firstKey: from, signal })
    for (let i = 0; i < Math.min(stale, sampledKeysPerRun); i++) bench.staleKeys.push(from + i)
  }
  await third.start(signal)
  await waitForMembers(cluster, signal)
  // This waits until the trees are loaded, which must not count as repair time.
  await readTrees([third], signal)
  return stale === 'all' ? sum((await readTrees([first], signal)).map((tree) => tree.keys)) : stale
}

function repair({ cluster, signal }: Bench) {
  return repairThirdNode(cluster, { mode: 'incremental' }, signal)
}

/** Runs and measures one repair. Rejects unless it has reached all peers and is done. */
export async function repairThirdNode(
  cluster: Cluster,
  options: { readonly mode: 'incremental' | 'full' },
  signal: AbortSignal
) {
  const { client } = cluster[2]
  const pids = cluster.map(({ pid }) => pid)
  const before = await readCpuMicros(pids)
  let run = await client.repairRun(await client.startRepair(options))
  // Polling backs off to leave the node alone. The node reports the exact duration itself.
  for (let pollMs = 20; run.state === 'running'; pollMs = Math.min(pollMs * 1.5, 500)) {
    await sleep(pollMs, undefined, { signal })
    run = await client.repairRun(run.id)
  }
  const after = await readCpuMicros(pids)
  for (const node of cluster) node.assertRunning()
  if (run.skipped.length > 0) throw new Error(`the repair did not reach ${run.skipped.join(', ')}`)
  if (run.state !== 'done')
    throw new Error(`repair ${run.state}: ${run.reason ?? 'no reason given'}`)
  return {
    seconds: (Date.parse(run.finishedAt ?? run.startedAt) - Date.parse(run.startedAt)) / 1000,
    roundTrips: run.roundTrips,
    indexBytes: run.indexBytes,
    dataBytes: run.dataBytes,
    rowsShipped: run.rowsSent + run.rowsReceived,
    serverCpuSeconds: before === null || after === null ? null : (after - before) / 1e6
  }
}

async function requireEqual({ cluster, signal }: Bench, step: string, waitMs: number) {
  const differing = await waitForEqualTrees(cluster, waitMs, signal)
  if (differing.length === 0) return
  throw new Error(
    `${differing.length} partitions differ after ${step}; the first is ${differing[0]}`
  )
}
