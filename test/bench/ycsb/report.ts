import { addErrors, describeErrors } from '../../../cli/bench/statistics.ts'
import { table } from '../../../cli/common/format.ts'
import { showSize } from '../../../core/show-size.ts'
import { showNumber } from '../figures.ts'
import type { SizeReport, WorkloadReport } from './run-ycsb.ts'

/** One workload and distribution over all sizes. */
export interface Series {
  readonly name: string
  readonly points: readonly { readonly size: SizeReport; readonly run: WorkloadReport }[]
}

const barCells = 16

/** Regroups the reports of the sizes by workload and distribution. */
export function seriesOf(sizes: readonly SizeReport[]): Series[] {
  const points = sizes.flatMap((size) => size.workloads.map((run) => ({ size, run })))
  const byName = Map.groupBy(
    points,
    ({ run }) => `${run.workload.toUpperCase()}, ${run.distribution}`
  )
  return Array.from(byName, ([name, points]) => ({ name, points }))
}

/** Formats a table for the load and one for each series. Bars plot throughput and p99 against the size. */
export function formatYcsbReport(sizes: readonly SizeReport[]): string {
  return [formatLoad(sizes), ...seriesOf(sizes).map(formatSeries)].join('\n')
}

function formatLoad(sizes: readonly SizeReport[]): string {
  const head = [
    'keys',
    'values',
    'puts/s',
    'CPU us',
    'slowest ms',
    'refusals',
    'memory',
    'restart s'
  ]
  const rows = sizes.map(({ keys, valueBytes, load, memoryBytes, restartSeconds }) => [
    showNumber(keys),
    showSize(keys * valueBytes),
    showNumber(load.opsPerSecond),
    showIfKnown(load.serverCpuMicrosPerOp, 0),
    showNumber(load.maxMs),
    showNumber(load.retries),
    memoryBytes === null ? '-' : showSize(memoryBytes),
    showIfKnown(restartSeconds, 1)
  ])
  return `Load\n${table(head, rows)}`
}

function formatSeries({ name, points }: Series): string {
  const throughputBar = barsFor(points.map(({ run }) => run.fullSpeed.opsPerSecond))
  const p99Bar = barsFor(points.map(({ run }) => run.paced.p99Ms))
  const head = [
    'keys',
    'ops/s',
    '',
    'CPU us',
    'at ops/s',
    'p50 ms',
    'p99 ms',
    '',
    'p99.9 ms',
    'errors'
  ]
  const rows = points.map(({ size, run: { fullSpeed, rate, paced } }) => [
    showNumber(size.keys),
    showNumber(fullSpeed.opsPerSecond),
    throughputBar(fullSpeed.opsPerSecond),
    showIfKnown(fullSpeed.serverCpuMicrosPerOp, 0),
    showNumber(rate),
    showNumber(paced.p50Ms, 1),
    showNumber(paced.p99Ms, 1),
    p99Bar(paced.p99Ms),
    showNumber(paced.p999Ms, 1),
    describeErrors(addErrors([fullSpeed, paced]))
  ])
  return `Workload ${name}\n${table(head, rows)}`
}

/** Returns a function that draws one of the values, on a scale from 0 to the largest. */
function barsFor(values: readonly number[]): (value: number) => string {
  const largest = Math.max(...values)
  return (value) => '#'.repeat(largest === 0 ? 0 : Math.ceil((barCells * value) / largest))
}

function showIfKnown(value: number | null, digits: number): string {
  return value === null ? '-' : showNumber(value, digits)
}
