import { row, spread } from '../figures.ts'
import type { ProcessUsage } from './process-usage.ts'

/** One measurement of one scenario. test/bench/README.md defines the figures. */
export interface FillRun {
  readonly scenario: string
  readonly seconds: number
  /** The keys that reached the receiver in that time, and the bytes of their values. */
  readonly rows: number
  readonly bytes: number
  /** What the receiver wrote to disk for those keys. */
  readonly writtenBytes: number
  readonly source?: ProcessUsage
  readonly receiver: ProcessUsage
  readonly shipped?: Record<
    'rowsShipped' | 'rowsRead' | 'rowsNeeded' | 'indexBytes' | 'dataBytes',
    number
  >
  /** In seconds. `reported` is null where the node gave no estimate. */
  readonly timeLeft?: readonly { readonly reported: number | null; readonly real: number }[]
}

/** Computes a figure of a run. `turn` has the runs of the same turn by scenario. NaN means that there is no figure. */
type Figure = (run: FillRun, turn: ReadonlyMap<string, FillRun | undefined>) => number | undefined

const mebi = 1024 * 1024
const over = (a = Number.NaN, b = Number.NaN) => a / b
const rateOf = (run?: FillRun) => over(run?.bytes, run?.seconds)
const estimatesOf = ({ timeLeft = [] }: FillRun) =>
  spread(timeLeft.flatMap(({ reported, real }) => (reported === null ? [] : [reported / real])))

/** The lines of the report: the label, the number of decimals, and the figure. */
const figures = {
  seconds: ['seconds', 1, (run) => run.seconds],
  megabytesPerSecond: ['values, MB/s', 2, (run) => rateOf(run) / 1e6],
  rateOverCopy: ['rate / copy', 2, (run, turn) => rateOf(run) / rateOf(turn.get('copy'))],
  timeOverIdle: ['time / idle', 2, (run, turn) => over(run.seconds, turn.get('idle')?.seconds)],
  rowsShipped: ['rows shipped', 0, ({ shipped }) => shipped?.rowsShipped],
  rowsRead: ['rows read by the receiver', 0, ({ shipped }) => shipped?.rowsRead],
  shippedOverNeeded: [
    'shipped / needed',
    3,
    ({ shipped }) => over(shipped?.rowsShipped, shipped?.rowsNeeded)
  ],
  indexBytes: ['index, bytes', 0, ({ shipped }) => shipped?.indexBytes],
  dataBytes: ['rows, bytes', 0, ({ shipped }) => shipped?.dataBytes],
  timeLeftMin: ['time left / truth, least', 2, (run) => estimatesOf(run)?.min],
  timeLeftMedian: ['time left / truth, median', 2, (run) => estimatesOf(run)?.median],
  timeLeftMax: ['time left / truth, most', 2, (run) => estimatesOf(run)?.max],
  timeLeftUnknown: [
    'polls without a time left',
    0,
    ({ timeLeft }) => timeLeft?.filter(({ reported }) => reported === null).length
  ],
  sourceCpuMicrosPerRow: ['source CPU, µs/row', 1, (run) => over(run.source?.cpuMicros, run.rows)],
  receiverCpuMicrosPerRow: ['receiver CPU, µs/row', 1, (run) => run.receiver.cpuMicros / run.rows],
  sourceMemoryMib: ['source memory, MiB', 0, (run) => over(run.source?.anonymousBytesMax, mebi)],
  receiverMemoryMib: ['receiver memory, MiB', 0, (run) => run.receiver.anonymousBytesMax / mebi],
  writtenPerByte: ['written to disk / values', 2, (run) => run.writtenBytes / run.bytes]
} satisfies Record<string, readonly [string, number, Figure]>

type FigureName = keyof typeof figures
type FillReport = ReturnType<typeof summarizeFills>

/** The ratios by which a fill is judged: the label, the scenario, and the figures. */
const headlines: readonly (readonly [string, string, ...FigureName[]])[] = [
  ['idle fill / plain copy, rate', 'idle', 'rateOverCopy'],
  ['repair of 2 % / idle fill, time', '2%', 'timeOverIdle'],
  ['repair of 2 %, shipped / needed', '2%', 'shippedOverNeeded'],
  ['time left / truth, least and most', 'idle', 'timeLeftMin', 'timeLeftMax']
]

/** Combines the runs of each scenario. A ratio compares runs of the same turn, and is null if one is missing. */
export function summarizeFills(all: readonly FillRun[]) {
  const groups = [...Map.groupBy(all, (run) => run.scenario)]
  const turnAt = (index: number) => new Map(groups.map(([name, runs]) => [name, runs[index]]))
  const reports = groups.map(([scenario, runs]) => {
    const spreadOf = (figure: Figure) => {
      const values = runs.map((run, index) => figure(run, turnAt(index)) ?? Number.NaN)
      return values.every(Number.isFinite) ? spread(values) : null
    }
    const entries = Object.entries(figures).map(
      ([name, line]) => [name, spreadOf(line[2])] as const
    )
    return { scenario, figures: Object.fromEntries(entries), runs }
  })
  return { reports }
}

/** Formats the medians as a table with a column for each scenario, and repeats the main ratios below it. */
export function formatFillReport({ reports }: FillReport): string {
  const names = reports.map(({ scenario }) => scenario)
  const table = Object.entries(figures).map(([name, [label, digits]]) => {
    const medians = reports.map((report) => report.figures[name]?.median ?? '-')
    return medians.every((median) => median === '-') ? '' : row(`  ${label}`, medians, digits)
  })
  const ratios = headlines.map(([label, scenario, ...wanted]) => {
    const report = reports.find((one) => one.scenario === scenario)
    const medians = wanted.map((name) => report?.figures[name]?.median ?? '-')
    return row(label, medians, 2)
  })
  return [row('scenario', names), ...table, '\n', ...ratios].join('')
}
