import type { ErrorCounts, LoadResult } from '../../cli/bench/run-load.ts'
import { spread } from './figures.ts'
import { readCpuMicros } from './process-cpu.ts'

/** The result of a load, with the CPU time of one successful operation. The times are null if they are unknown. */
export interface RunReport extends LoadResult {
  readonly serverCpuMicrosPerOp: number | null
  readonly generatorCpuMicrosPerOp: number | null
}

/** Runs a load, and measures the CPU time of the servers with these pids. A generator in another process reports its own time, and the writes that it made before its clock started. */
export async function measureRun(
  pids: readonly number[],
  run: () => Promise<
    LoadResult & { readonly generatorCpuMicros?: number; readonly setupWrites?: number }
  >
): Promise<RunReport> {
  const before = await readCpuMicros(pids)
  const ownBefore = process.cpuUsage()
  const { generatorCpuMicros, setupWrites = 0, ...result } = await run()
  const { user, system } = process.cpuUsage(ownBefore)
  const after = await readCpuMicros(pids)
  const perOperation = (micros: number, unmeasured = 0) =>
    result.operations === 0 ? null : micros / (result.operations + unmeasured)
  return {
    ...result,
    serverCpuMicrosPerOp:
      before === null || after === null ? null : perOperation(after - before, setupWrites),
    generatorCpuMicrosPerOp: perOperation(generatorCpuMicros ?? user + system)
  }
}

export function summarizeRuns(runs: readonly RunReport[]) {
  return {
    opsPerSecond: spread(runs.map((run) => run.opsPerSecond)),
    p50Ms: spread(runs.map((run) => run.p50Ms)),
    p99Ms: spread(runs.map((run) => run.p99Ms)),
    p999Ms: spread(runs.map((run) => run.p999Ms)),
    serverCpuMicrosPerOp: spread(runs.map((run) => run.serverCpuMicrosPerOp)),
    generatorCpuMicrosPerOp: spread(runs.map((run) => run.generatorCpuMicrosPerOp)),
    runs
  }
}

export function addErrors(results: readonly { readonly errors: ErrorCounts }[]): ErrorCounts {
  const total: ErrorCounts = {}
  for (const { errors } of results) {
    for (const [cause, count] of Object.entries(errors)) total[cause] = (total[cause] ?? 0) + count
  }
  return total
}
