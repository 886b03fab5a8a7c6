import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { createHistogram } from 'node:perf_hooks'
import { promisify } from 'node:util'
import type { ErrorCounts } from '../../../cli/bench/statistics.ts'
import { type RunReport, summarizeRun } from '../load-report.ts'
import { readCpuMicros } from '../process-cpu.ts'
import type { ComparedWorkload } from './store.ts'

/** The type `plan` of go-generator/main.go. */
export interface GoPlan {
  readonly store: 'etcd' | 'valkey'
  readonly addresses: readonly string[]
  readonly operation: ComparedWorkload | 'ready' | 'preload' | 'counter'
  readonly keys: number
  readonly keysPerBatch: number
  readonly valueBytes: number
  readonly inFlight: number
  readonly seed: number
  readonly durationMs?: number
}

/** The type `result` of go-generator/main.go. */
interface GoResult {
  readonly latencies: Record<string, number>
  readonly errors: ErrorCounts
  readonly retries: number
  readonly elapsedMs: number
  readonly cpuMicros: number
  readonly counter: number
}

const execute = promisify(execFile)

/** The load generator for etcd and Valkey. It is a Go program, so that etcd is measured with its own client. */
export class GoGenerator {
  readonly #program: string
  readonly #signal: AbortSignal

  /** The program is built into `folder`. `signal` ends it. */
  constructor(folder: string, signal: AbortSignal) {
    this.#program = join(folder, 'go-generator')
    this.#signal = signal
  }

  /** Compiles the program. The first build downloads etcd's client. */
  async build(): Promise<void> {
    const cwd = join(import.meta.dirname, 'go-generator')
    const args = ['build', '-buildvcs=false', '-o', this.#program]
    await execute('go', args, { cwd, signal: this.#signal })
  }

  async run(plan: GoPlan): Promise<GoResult> {
    const options = { signal: this.#signal, maxBuffer: Number.POSITIVE_INFINITY }
    const { stdout } = await execute(this.#program, [JSON.stringify(plan)], options)
    return JSON.parse(stdout)
  }

  /** Runs a workload, and measures the CPU time of the servers with these pids. */
  async measure(plan: GoPlan, pids: readonly number[]): Promise<RunReport> {
    const before = await readCpuMicros(pids)
    const { latencies, cpuMicros, ...result } = await this.run(plan)
    const after = await readCpuMicros(pids)
    const histogram = createHistogram()
    for (const [micros, count] of Object.entries(latencies)) {
      for (let i = 0; i < count; i++) histogram.record(Number(micros))
    }
    const server = before === null || after === null ? null : after - before
    const load = { ...result, sections: [histogram], reconnects: 0 }
    return summarizeRun(load, { server, generator: cpuMicros })
  }
}
