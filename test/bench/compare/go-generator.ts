import { execFile } from 'node:child_process'
import { rmSync } from 'node:fs'
import { mkdir, mkdtemp } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { createHistogram } from 'node:perf_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { type ErrorCounts, loadResultOf } from '../../../cli/bench/run-load.ts'
import { messageOf } from '../../../core/errors.ts'
import type { Watcher } from '../cluster.ts'
import { measureRun, type RunReport } from '../measure-run.ts'
import { recordTimes } from '../record-times.ts'
import { measureNodeClient } from './node-clients.ts'

/** The type `plan` of go-generator/main.go. */
export interface GoPlan {
  readonly store: 'anneal' | 'anneal-redis' | 'cassandra' | 'etcd' | 'valkey'
  readonly addresses: readonly string[]
  readonly bucket?: string
  /** A workload, or `ready`, `preload` or `counter`. */
  readonly operation: string
  readonly keys: number
  readonly keysPerBatch: number
  readonly valueBytes: number
  readonly inFlight: number
  readonly seed: number
  readonly durationMs?: number
  readonly json?: boolean
  readonly fill?: boolean
}

/** The fields of that type for an open loop. */
export interface OpenLoopPlan
  extends Pick<GoPlan, 'store' | 'addresses' | 'bucket' | 'keys' | 'valueBytes'> {
  readonly rates: readonly number[]
  readonly patienceMs: number
  readonly noKeepAlive?: boolean
  readonly onlyPuts?: boolean
  /** Ends the loop as soon as the work beside it has ended. */
  readonly untilEndOfInput?: boolean
}

/** The type `result` of go-generator/main.go. */
export interface GoResult {
  readonly latencies: Record<string, number>
  readonly errors: ErrorCounts
  readonly retries: number
  readonly elapsedMs: number
  readonly cpuMicros: number
  readonly counter: number
  readonly setupWrites: number
  readonly successes: readonly number[]
}

/** The generator gets this time to start before an open loop. */
const startupMs = 200

const execute = promisify(execFile)

/** Builds the generator in a new folder below `directory`, and runs `work`. The folder is removed even if the process exits meanwhile. */
export async function withGenerator<T>(
  directory: string,
  watcher: Watcher,
  work: (generator: GoGenerator, folder: string) => Promise<T>
): Promise<T> {
  await mkdir(directory, { recursive: true })
  const folder = await mkdtemp(resolve(directory, 'anneal-bench-'))
  const removeFolder = () => rmSync(folder, { recursive: true, force: true })
  process.on('exit', removeFolder)
  try {
    watcher.progress('building the load generator, which takes minutes the first time')
    const generator = new GoGenerator(folder, watcher.signal)
    await generator.build()
    return await work(generator, folder)
  } finally {
    removeFolder()
    process.off('exit', removeFolder)
  }
}

/** The load generator for all stores. It is a Go program, so that it needs little CPU time and can use the makers' own clients. */
export class GoGenerator {
  readonly #program: string
  readonly #signal: AbortSignal

  /** The program is built into `folder`. `signal` ends it. */
  constructor(folder: string, signal: AbortSignal) {
    this.#program = join(folder, 'go-generator')
    this.#signal = signal
  }

  /** Compiles the program. The first build downloads those clients. */
  async build(): Promise<void> {
    const cwd = join(import.meta.dirname, 'go-generator')
    const args = ['build', '-buildvcs=false', '-o', this.#program]
    await execute('go', args, { cwd, signal: this.#signal }).catch((cause: unknown) => {
      const message = `the load generator cannot be built; it needs Go 1.27 or later on the PATH: ${messageOf(cause)}`
      throw new Error(message, { cause })
    })
  }

  async run(plan: GoPlan): Promise<GoResult> {
    return JSON.parse((await this.#start(plan)).stdout)
  }

  /** Runs an open loop, and calls `beside` at the time of its first request. */
  async offer(plan: OpenLoopPlan, beside = async () => {}): Promise<GoResult> {
    const startAtMs = Date.now() + startupMs
    const running = this.#start({ ...plan, operation: 'open-loop', startAtMs, seed: startAtMs })
    const besideEnded = sleep(startupMs)
      .then(beside)
      .finally(() => running.child.stdin?.end())
    const [{ stdout }] = await Promise.all([running, besideEnded])
    return JSON.parse(stdout)
  }

  #start(plan: object) {
    const options = { signal: this.#signal, maxBuffer: Number.POSITIVE_INFINITY }
    return execute(this.#program, [JSON.stringify(plan)], options)
  }

  /** Runs a workload, and measures the CPU time of the servers with these pids. Each key of a batch counts as an operation. */
  measure(plan: GoPlan, pids: readonly number[]): Promise<RunReport> {
    if (plan.operation.startsWith('node-')) return measureNodeClient(plan, pids, this.#signal)
    return measureProgram(plan, pids, () => this.run(plan))
  }
}

/** Measures a generator that runs in another process, and prints its result as the one in Go does. */
export function measureProgram(
  plan: GoPlan,
  pids: readonly number[],
  run: () => Promise<GoResult>
): Promise<RunReport> {
  return measureRun(pids, async () => {
    const { latencies, elapsedMs, errors, cpuMicros, setupWrites } = await run()
    const histogram = createHistogram()
    for (const [micros, count] of Object.entries(latencies)) {
      recordTimes(histogram, Number(micros), count * plan.keysPerBatch)
    }
    const result = loadResultOf(histogram, elapsedMs / 1000, errors)
    return { ...result, generatorCpuMicros: cpuMicros, setupWrites }
  })
}
