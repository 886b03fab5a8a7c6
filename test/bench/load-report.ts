import type { LoadResult } from '../../cli/bench/run-load.ts'
import {
  addErrors,
  describeErrors,
  mergeLatencies,
  quantileMs
} from '../../cli/bench/statistics.ts'
import { sum } from '../../core/sum.ts'
import { row, type Spread, spread } from './figures.ts'

export type RunReport = ReturnType<typeof summarizeRun>
export type WorkloadReport = ReturnType<typeof summarizeWorkload>

/** Computes the figures of one run. Rates, latencies and CPU times refer to successful operations. */
export function summarizeRun(
  result: LoadResult,
  cpuMicros: { readonly server: number | null; readonly generator: number }
) {
  const latency = mergeLatencies(result.sections)
  const operations = latency.count
  const seconds = result.elapsedMs / 1000
  const perOperation = (micros: number | null) =>
    micros === null || operations === 0 ? null : micros / operations
  return {
    operations,
    seconds,
    opsPerSecond: operations === 0 ? 0 : operations / seconds,
    p50Ms: quantileMs(latency, 0.5),
    p99Ms: quantileMs(latency, 0.99),
    p999Ms: quantileMs(latency, 0.999),
    maxMs: quantileMs(latency, 1),
    serverCpuMicrosPerOp: perOperation(cpuMicros.server),
    generatorCpuMicrosPerOp: perOperation(cpuMicros.generator),
    reconnects: result.reconnects,
    retries: result.retries,
    errors: result.errors
  }
}

export function summarizeWorkload(workload: string, runs: readonly RunReport[]) {
  return {
    workload,
    /** Known only if the benchmark started the cluster. */
    durability: null as string | null,
    opsPerSecond: spread(runs.map((run) => run.opsPerSecond)),
    p50Ms: spread(runs.map((run) => run.p50Ms)),
    p99Ms: spread(runs.map((run) => run.p99Ms)),
    p999Ms: spread(runs.map((run) => run.p999Ms)),
    serverCpuMicrosPerOp: spread(runs.map((run) => run.serverCpuMicrosPerOp)),
    generatorCpuMicrosPerOp: spread(runs.map((run) => run.generatorCpuMicrosPerOp)),
    reconnects: sum(runs.map((run) => run.reconnects)),
    errors: addErrors(runs),
    runs
  }
}

export function formatWorkload(report: WorkloadReport): string {
  const { workload, durability, runs, reconnects } = report
  const title = durability === null ? workload : `${workload}, durability ${durability}`
  const line = (label: string, figure: Spread | null, digits: number) =>
    figure === null ? '' : row(`  ${label}`, [figure.median, figure.min, figure.max], digits)
  const whyNoCpu = runs.some((run) => run.operations === 0)
    ? 'no operation succeeded'
    : 'it needs Linux and nodes that the benchmark started'
  return [
    row(title, ['median', 'min', 'max']),
    line('operations per second', report.opsPerSecond, 0),
    line('p50 latency, ms', report.p50Ms, 2),
    line('p99 latency, ms', report.p99Ms, 2),
    line('p99.9 latency, ms', report.p999Ms, 2),
    line('server CPU, us per operation', report.serverCpuMicrosPerOp, 1) ||
      `  server CPU was not measured: ${whyNoCpu}\n`,
    line('generator CPU, us per operation', report.generatorCpuMicrosPerOp, 1),
    row('  errors', [describeErrors(report.errors)]),
    reconnects > 0 ? row('  reconnects', [reconnects]) : ''
  ].join('')
}
