import { LoadControl, type LoadPlan } from '../../cli/bench/run-load.ts'
import type { NodeProcess } from '../../cli/demo/node-process.ts'
import { tlsFromEnvironment } from '../../client/tls.ts'
import { type Durability, prepareBucket, type Watcher, withCluster } from './cluster.ts'
import type { GeneratorPool } from './generator/pool.ts'
import {
  type RunReport,
  summarizeRun,
  summarizeWorkload,
  type WorkloadReport
} from './load-report.ts'
import { readCpuMicros } from './process-cpu.ts'

export type Workload = 'put' | 'get' | 'update'

export interface LoadOptions {
  /** A running cluster, or a new cluster for each durability. */
  readonly subject:
    | { readonly kind: 'running'; readonly urls: readonly string[] }
    | {
        readonly kind: 'own'
        readonly durabilities: readonly Durability[]
        readonly directory: string
        readonly program: string
      }
  readonly workloads: readonly Workload[]
  readonly runs: number
  readonly seconds: number
  readonly warmupSeconds: number
  /** Whether to connect to all nodes of a new cluster instead of only the first. */
  readonly spread: boolean
  readonly connections: number
  readonly keys: number
  readonly valueBytes: number
  readonly seed: number
}

/** Blind writes would pile up as siblings, so their bucket keeps only the last write. */
const lwwBucket = { bucket: 'bench-put', type: 'lww', fillWith: 'put' } as const
const updateBucket = { bucket: 'bench-update', type: 'siblings', fillWith: 'create' } as const
const buckets = { put: lwwBucket, get: lwwBucket, update: updateBucket }

/** Measures throughput, latency and CPU time. Rejects if the setup fails; errors under load go into the reports. */
export async function runLoadBenchmark(
  options: LoadOptions,
  generator: GeneratorPool,
  watcher: Watcher
): Promise<WorkloadReport[]> {
  const { subject } = options
  if (subject.kind === 'running') {
    return measure({ ...options, spread: true }, generator, watcher, subject.urls)
  }
  const reports: WorkloadReport[] = []
  for (const [index, durability] of subject.durabilities.entries()) {
    // Durability does not affect reads, so they are measured once.
    const workloads = options.workloads.filter((workload) => index === 0 || workload !== 'get')
    if (workloads.length === 0) continue
    const measured = await withCluster({ ...subject, durability }, watcher, (nodes) => {
      const urls = nodes.map(({ url }) => url)
      return measure({ ...options, workloads }, generator, watcher, urls, nodes)
    })
    reports.push(...measured.map((report) => ({ ...report, durability })))
  }
  return reports
}

async function measure(
  options: LoadOptions,
  generator: GeneratorPool,
  { progress, signal }: Watcher,
  urls: readonly string[],
  ownNodes: readonly NodeProcess[] = []
): Promise<WorkloadReport[]> {
  const { workloads, keys, connections, valueBytes } = options
  const access = { tls: tlsFromEnvironment() }
  // Filling first lets reads find a value and keeps the database from growing between runs.
  for (const { bucket, type, fillWith } of new Set(workloads.map((name) => buckets[name]))) {
    progress(`writing ${keys} keys to bucket ${bucket}`)
    await prepareBucket(urls, bucket, type, signal)
    await generator.fill(
      { urls, access, bucket, operation: fillWith, connections, valueBytes },
      keys
    )
  }
  const reports: WorkloadReport[] = []
  for (const workload of workloads) {
    const plan = (run: number, seconds: number): LoadPlan => ({
      urls: options.spread ? urls : urls.slice(0, 1),
      access,
      operation: workload,
      bucket: buckets[workload].bucket,
      connections,
      valueBytes,
      // Repeating the same sequence of keys would hit every cache.
      keys: { kind: 'random', count: keys, seed: options.seed + run },
      durationMs: seconds * 1000
    })
    if (options.warmupSeconds > 0) {
      progress(`${workload}: warming up`)
      await generator.run(plan(0, options.warmupSeconds))
    }
    const runs: RunReport[] = []
    for (let run = 1; run <= options.runs; run++) {
      progress(`${workload}: run ${run} of ${options.runs}`)
      runs.push(await measureRun(generator, plan(run, options.seconds), ownNodes))
    }
    reports.push(summarizeWorkload(workload, runs))
  }
  return reports
}

export async function measureRun(
  generator: GeneratorPool,
  plan: LoadPlan,
  nodes: readonly NodeProcess[],
  control = new LoadControl()
) {
  const pids = nodes.map(({ pid }) => pid)
  const before = await readCpuMicros(pids)
  const ownBefore = process.cpuUsage()
  const result = await generator.run(plan, control)
  const { user, system } = process.cpuUsage(ownBefore)
  const after = await readCpuMicros(pids)
  for (const node of nodes) node.assertRunning()
  const server = before === null || after === null ? null : after - before
  return summarizeRun(result, { server, generator: user + system })
}
