import { LoadControl, type LoadPlan } from '../../../cli/bench/run-load.ts'
import { type Latencies, mergeLatencies, quantileMs } from '../../../cli/bench/statistics.ts'
import { type ClusterOptions, prepareBucket } from '../cluster.ts'
import type { GeneratorPool } from '../generator/pool.ts'

const keysMax = 20_000

/** The options of a benchmark that heals a cluster under foreground load. */
export interface ForegroundOptions extends ClusterOptions {
  readonly valueBytes: number
  readonly connections: number
  /** Foreground writes per second. */
  readonly loadRate: number
  readonly seed: number
}

export interface Phase {
  readonly name: string
  readonly latency: Latencies
}

/** Runs `work` and records the foreground latencies during it under `name`. */
export type RunPhase = <T>(name: string, work: () => Promise<T>) => Promise<T>

/**
 * Writes the keys of the foreground load once and returns its plan. The load has its own bucket, so that it does not heal
 * the keys under test.
 */
export async function prepareForeground(
  generator: GeneratorPool,
  options: ForegroundOptions & { readonly urls: readonly string[]; readonly keys: number },
  signal: AbortSignal
): Promise<LoadPlan> {
  const { urls, valueBytes, connections, seed } = options
  const plan = { urls, valueBytes, connections, operation: 'put', bucket: 'bench-load' } as const
  const count = Math.min(options.keys, keysMax)
  await prepareBucket(urls, plan.bucket, 'lww', signal)
  await generator.fill(plan, count)
  return { ...plan, keys: { kind: 'random', count, seed }, opsPerSecond: options.loadRate }
}

/** Runs the load for as long as `script` runs. Returns the script's result, its phases in order, and the load's errors and retries. */
export async function underLoad<T>(
  generator: GeneratorPool,
  plan: LoadPlan,
  script: (phase: RunPhase) => Promise<T>
) {
  const control = new LoadControl()
  const names = new Map<number, string>()
  const phase: RunPhase = (name, work) => {
    names.set(control.mark(), name)
    return work().finally(() => control.mark())
  }
  const [{ sections, errors, retries }, result] = await Promise.all([
    generator.run(plan, control),
    script(phase).finally(() => control.finish())
  ])
  const phases = [...names].map(([index, name]) => ({
    name,
    latency: sections[index] ?? mergeLatencies([])
  }))
  return { result, phases, errors, retries }
}

/** Returns the figures of all phases with this name together. */
export function summarizePhase(phases: readonly Phase[], name: string) {
  const all = mergeLatencies(phases.filter((one) => one.name === name).map((one) => one.latency))
  return { operations: all.count, p50Ms: quantileMs(all, 0.5), p99Ms: quantileMs(all, 0.99) }
}
