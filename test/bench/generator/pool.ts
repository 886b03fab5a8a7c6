import { once } from 'node:events'
import { extname } from 'node:path'
import { Worker } from 'node:worker_threads'
import { LoadControl, type LoadPlan, type LoadResult } from '../../../cli/bench/run-load.ts'
import { addErrors, describeErrors, mergeLatencies } from '../../../cli/bench/statistics.ts'
import { sum } from '../../../core/sum.ts'

/** Runs load on worker threads, so that work on the main thread does not show up as latency. */
export class GeneratorPool {
  readonly #workers: Worker[]
  readonly #signal: AbortSignal

  /** Starts the threads. The caller must call `stop`. `signal` makes runs reject. */
  constructor(threads: number, signal: AbortSignal) {
    const program = programBeside('generator-thread')
    this.#workers = Array.from({ length: threads }, () => new Worker(program))
    this.#signal = signal
  }

  /** Runs one plan at a time, divided among the threads. */
  async run(plan: LoadPlan, control = new LoadControl()): Promise<LoadResult> {
    if (this.#workers.length === 0) throw new Error('the load generator is not running')
    const shares = sharePlan(plan, this.#workers.length)
    const running = this.#workers.slice(0, shares.length).map((worker, index) => {
      worker.postMessage([shares[index], control.memory])
      return once(worker, 'message', { signal: AbortSignal.any([this.#signal]) })
    })
    const results: LoadResult[] = (await Promise.all(running)).flat()
    const sections = Array.from({ length: control.section + 1 }, (_, index) =>
      mergeLatencies(results.flatMap((result) => result.sections[index] ?? []))
    )
    return {
      sections,
      errors: addErrors(results),
      reconnects: sum(results.map((result) => result.reconnects)),
      retries: sum(results.map((result) => result.retries)),
      elapsedMs: Math.max(...results.map((result) => result.elapsedMs))
    }
  }

  /** Writes each of `count` keys once and returns the seconds that it took. Rejects if a write fails. */
  async fill(plan: Omit<LoadPlan, 'keys'>, count: number, from = 0): Promise<number> {
    const keys = { kind: 'each', from, to: from + count } as const
    const { errors, elapsedMs } = await this.run({ ...plan, keys })
    if (Object.keys(errors).length === 0) return elapsedMs / 1000
    throw new Error(`keys could not be written to bucket ${plan.bucket}: ${describeErrors(errors)}`)
  }

  async stop(): Promise<void> {
    await Promise.all(this.#workers.splice(0).map((worker) => worker.terminate()))
  }
}

/** Divides the connections, the key range and the rate. Every share has at least one connection. */
export function sharePlan(plan: LoadPlan, threads: number): LoadPlan[] {
  const { connections, keys, opsPerSecond } = plan
  const shares = Math.min(threads, connections)
  return Array.from({ length: shares }, (_, share) => {
    const slice = (from: number, to: number) => ({
      from: from + Math.floor(((to - from) * share) / shares),
      to: from + Math.floor(((to - from) * (share + 1)) / shares)
    })
    const { from, to } = slice(0, connections)
    return {
      ...plan,
      keys: keys.kind === 'each' ? { ...keys, ...slice(keys.from, keys.to) } : keys,
      firstConnection: from,
      connections: to - from,
      opsPerSecond: opsPerSecond && opsPerSecond / shares
    }
  })
}

/** Locates a program next to this module: `name.ts` in the sources, `name.js` in the bundle. */
function programBeside(name: string): URL {
  return new URL(`./${name}${extname(import.meta.url)}`, import.meta.url)
}
