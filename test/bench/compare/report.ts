import { describeErrors, type ErrorCounts } from '../../../cli/bench/run-load.ts'
import { mebi } from '../../../core/limits.ts'
import { row, type Spread, showNumber } from '../figures.ts'
import { addErrors } from '../measure-run.ts'
import type { CompareReport, Comparison } from './compare.ts'

type Result = Comparison['stores'][number]

/** Formats one table for each workload, with a column for each store. */
export function formatCompareReport({ versions, skipped, reports }: CompareReport): string {
  const notes = [
    ...Object.values(versions).map((version) => `${version}\n`),
    ...Object.entries(skipped).map(([name, reason]) => `${name} was skipped: ${reason}.\n`)
  ]
  return [...reports.map(formatComparison), notes.join('')].join('\n')
}

/** Returns the failed requests of all workloads. Each cause names its store. */
export function errorsOf({ reports }: Pick<CompareReport, 'reports'>): ErrorCounts {
  const named = ({ store, errors }: Result) => {
    const entries = Object.entries(errors).map(([cause, count]) => [`${cause} (${store})`, count])
    return { errors: Object.fromEntries(entries) }
  }
  return addErrors(reports.flatMap(({ stores }) => stores.map(named)))
}

function formatComparison({ workload, stores }: Comparison): string {
  const line = (label: string, cell: (result: Result) => string) => row(label, stores.map(cell))
  const figure = (
    label: string,
    of: (result: Result) => Spread | null,
    digits: number,
    part: keyof Spread = 'median'
  ) =>
    line(`  ${label}`, (result) => {
      const value = of(result)?.[part]
      return value === undefined ? '-' : showNumber(value, digits)
    })
  return [
    line(`${workload}, medians`, ({ store }) => store),
    figure('keys per second', (result) => result.opsPerSecond, 0),
    figure('  in the slowest turn', (result) => result.opsPerSecond, 0, 'min'),
    figure('  in the fastest turn', (result) => result.opsPerSecond, 0, 'max'),
    figure('Anneal / this store, by turn', (result) => result.ratio, 2),
    figure('p50 latency, ms', (result) => result.p50Ms, 2),
    figure('p99 latency, ms', (result) => result.p99Ms, 2),
    figure('server CPU, us per key', (result) => result.serverCpuMicrosPerOp, 1),
    figure('generator CPU, us per key', (result) => result.generatorCpuMicrosPerOp, 1),
    line('  peak memory so far, MiB', ({ peakBytes }) =>
      peakBytes === null ? '-' : showNumber(peakBytes / mebi)
    ),
    line('  errors', ({ errors }) => ` ${describeErrors(errors)}`)
  ].join('')
}
