/**
 * The core workloads of B. Cooper et al., "Benchmarking Cloud Serving Systems with YCSB", 2010, at growing sizes of the
 * data. A record is one value, so an update writes all of it.
 */

import { LoadControl, type LoadPlan } from '../../../cli/bench/run-load.ts'
import { describeErrors } from '../../../cli/bench/statistics.ts'
import { showDuration } from '../../../cli/common/format.ts'
import type { NodeProcess } from '../../../cli/demo/node-process.ts'
import { tlsFromEnvironment } from '../../../client/tls.ts'
import { type ClusterOptions, prepareBucket, type Watcher, withNodes } from '../cluster.ts'
import { showNumber } from '../figures.ts'
import type { GeneratorPool } from '../generator/pool.ts'
import { measureRun } from '../load.ts'
import type { RunReport } from '../load-report.ts'
import { readAnonymousBytes } from '../process-cpu.ts'

export const workloadNames = ['a', 'b', 'c', 'f'] as const
/** `hot` is uniform over the first thousand keys. They stay cached, which makes it the baseline for the others. */
export const distributions = ['uniform', 'zipfian', 'hot'] as const

type Workload = (typeof workloadNames)[number]
type Distribution = (typeof distributions)[number]

export interface YcsbOptions extends ClusterOptions {
  /** The sizes of the data, in rising order. */
  readonly keys: readonly number[]
  readonly workloads: readonly Workload[]
  readonly distributions: readonly Distribution[]
  readonly seconds: number
  readonly warmupSeconds: number
  /** Operations per second of the paced runs. Default: half of the throughput. */
  readonly rate?: number
  /** The URLs of a running cluster. Without them, the benchmark starts `nodes` nodes. */
  readonly node?: readonly string[]
  readonly nodes: number
  readonly connections: number
  readonly valueBytes: number
  readonly seed: number
}

export interface WorkloadReport {
  readonly workload: Workload
  readonly distribution: Distribution
  /** Each connection sends as soon as it has its answer. The latencies of this run understate pauses. */
  readonly fullSpeed: RunReport
  /** The operations per second that `paced` was asked for. */
  readonly rate: number
  /** Operations become due at a fixed rate, and each latency counts from that time. */
  readonly paced: RunReport
}

export interface SizeReport {
  readonly keys: number
  readonly valueBytes: number
  /** The writing of the keys that the previous size lacked. */
  readonly load: RunReport
  /** The most `RssAnon` of any node at this size. Null unless the benchmark started the nodes, on Linux. */
  readonly memoryBytes: number | null
  /** The time from a SIGKILL after the load until the node is ready again. Null for a running cluster. */
  readonly restartSeconds: number | null
  readonly workloads: readonly WorkloadReport[]
}

/** Blind updates would pile up as siblings, so the bucket keeps only the last write. */
const bucket = 'bench-ycsb'
const hotKeys = 1000
const sampleMemoryMs = 250
const progressMs = 10_000
const verifyMsMax = 24 * 3_600_000

const mixes: Record<Workload, Pick<LoadPlan, 'operation' | 'readShare'>> = {
  a: { operation: 'put', readShare: 0.5 },
  b: { operation: 'put', readShare: 0.95 },
  c: { operation: 'get' },
  f: { operation: 'update', readShare: 0.5 }
}

/**
 * Measures each size in turn. `onProgress` receives the finished sizes, first none and then after each.
 *
 * Rejects if the setup fails or a key cannot be loaded. Errors in a workload go into its report.
 */
export async function runYcsbBenchmark(
  options: YcsbOptions,
  generator: GeneratorPool,
  watcher: Watcher,
  onProgress: (finished: readonly SizeReport[]) => Promise<void>
): Promise<SizeReport[]> {
  const reports: SizeReport[] = []
  await onProgress(reports)
  const measureAll = async (urls: readonly string[], nodes: readonly NodeProcess[]) => {
    await prepareBucket(urls, bucket, 'lww', watcher.signal)
    const run = new YcsbRun(options, generator, watcher, urls, nodes)
    for (const keys of options.keys) {
      reports.push(await run.measureSize(reports.at(-1)?.keys ?? 0, keys))
      await onProgress(reports)
    }
    return reports
  }
  if (options.node !== undefined) return measureAll(options.node, [])
  return withNodes(options.nodes, options, watcher, (nodes) =>
    measureAll(
      nodes.map(({ url }) => url),
      nodes
    )
  )
}

class YcsbRun {
  readonly #options: YcsbOptions
  readonly #generator: GeneratorPool
  readonly #watcher: Watcher
  /** Empty if the cluster was running before. */
  readonly #nodes: readonly NodeProcess[]
  readonly #common: Omit<LoadPlan, 'operation' | 'keys'>
  #runs = 0

  constructor(
    options: YcsbOptions,
    generator: GeneratorPool,
    watcher: Watcher,
    urls: readonly string[],
    nodes: readonly NodeProcess[]
  ) {
    const { connections, valueBytes } = options
    const access = { tls: tlsFromEnvironment() }
    this.#options = options
    this.#generator = generator
    this.#watcher = watcher
    this.#nodes = nodes
    this.#common = { urls, access, bucket, connections, valueBytes, distinctValues: true }
  }

  /** Grows the data from `loaded` to `keys` keys, restarts a node, and runs every workload. */
  async measureSize(loaded: number, keys: number): Promise<SizeReport> {
    const { valueBytes, warmupSeconds } = this.#options
    let memoryBytes: number | null = null
    const sampleMemory = async () => {
      const bytes = await readAnonymousBytes(this.#nodes.map(({ pid }) => pid))
      if (bytes !== null) memoryBytes = Math.max(memoryBytes ?? 0, bytes)
    }
    const sampling = setInterval(sampleMemory, sampleMemoryMs)
    try {
      const load = await this.#load(loaded, keys)
      const restartSeconds = await this.#killAndRestart()
      if (warmupSeconds > 0) {
        this.#watcher.progress(`${showNumber(keys)} keys: warming up`)
        await this.#generator.run(this.#plan(keys, 'b', 'uniform', warmupSeconds))
      }
      const workloads: WorkloadReport[] = []
      for (const workload of this.#options.workloads) {
        for (const distribution of this.#options.distributions) {
          workloads.push(await this.#measureWorkload(keys, workload, distribution))
        }
      }
      await sampleMemory()
      return { keys, valueBytes, load, memoryBytes, restartSeconds, workloads }
    } finally {
      clearInterval(sampling)
    }
  }

  async #load(from: number, to: number): Promise<RunReport> {
    const { progress } = this.#watcher
    const control = new LoadControl()
    let before = 0
    const showProgress = () => {
      const { completed } = control
      const rate = ((completed - before) * 1000) / progressMs
      const left = rate === 0 ? '' : `, ${showDuration((to - from - completed) / rate)} left`
      const done = `${showNumber(from + completed)} of ${showNumber(to)} keys`
      progress(`loaded ${done}, ${showNumber(rate)} a second${left}`)
      before = completed
    }
    progress(`loading keys ${showNumber(from + 1)} to ${showNumber(to)} into bucket ${bucket}`)
    const showing = setInterval(showProgress, progressMs)
    const keys = { kind: 'each', from, to } as const
    const plan = { ...this.#common, operation: 'put', keys, waitsWhenOverloaded: true } as const
    const report = await measureRun(this.#generator, plan, this.#nodes, control).finally(() =>
      clearInterval(showing)
    )
    if (report.operations === to - from) return report
    throw new Error(
      `keys could not be written to bucket ${bucket}: ${describeErrors(report.errors)}`
    )
  }

  /**
   * The restart also empties the node's caches, which the load has just filled. A crash costs a node its key filters
   * until the scrub has passed. The benchmark scrubs at once, or the next load would measure that interval.
   */
  async #killAndRestart(): Promise<number | null> {
    const [node] = this.#nodes
    if (node === undefined) return null
    const { progress, signal } = this.#watcher
    progress(`killing and restarting node ${node.id}`)
    await node.stop('SIGKILL')
    const startedAt = performance.now()
    await node.start(signal)
    const seconds = (performance.now() - startedAt) / 1000
    progress(`verifying the rows of node ${node.id}`)
    await node.client.trees({ verify: true, signal, timeoutMs: verifyMsMax })
    return seconds
  }

  async #measureWorkload(
    keys: number,
    workload: Workload,
    distribution: Distribution
  ): Promise<WorkloadReport> {
    const name = `${showNumber(keys)} keys, workload ${workload.toUpperCase()}, ${distribution}`
    const measure = (opsPerSecond: number | undefined) => {
      const plan = this.#plan(keys, workload, distribution, this.#options.seconds)
      return measureRun(this.#generator, { ...plan, opsPerSecond }, this.#nodes)
    }
    this.#watcher.progress(`${name}: at full speed`)
    const fullSpeed = await measure(undefined)
    const rate = this.#options.rate ?? Math.max(1, Math.round(fullSpeed.opsPerSecond / 2))
    this.#watcher.progress(`${name}: at ${showNumber(rate)} operations a second`)
    return { workload, distribution, fullSpeed, rate, paced: await measure(rate) }
  }

  #plan(keys: number, workload: Workload, distribution: Distribution, seconds: number): LoadPlan {
    return {
      ...this.#common,
      ...mixes[workload],
      keys: {
        kind: distribution === 'zipfian' ? 'zipfian' : 'random',
        count: distribution === 'hot' ? Math.min(keys, hotKeys) : keys,
        // Repeating the same sequence of keys would hit every cache.
        seed: this.#options.seed + this.#runs++
      },
      durationMs: seconds * 1000
    }
  }
}
