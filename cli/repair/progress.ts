import type { RepairRunStatus } from '../../client/index.ts'
import { showSize } from '../../core/show-size.ts'
import { count, printable, showDuration } from '../common/format.ts'

const barCells = 16

const rateWindowMs = 3000
/** Before that the time left is a guess from a few messages. */
const settledMs = 3000

export interface Progress {
  /** The share that is done, from 0 to 1. It never falls. */
  readonly fraction: number
  readonly rowsPerSecond: number
}

/** Follows one repair from its start. Times are monotonic milliseconds. */
export class RepairProgress {
  /** When the comparisons under way had begun, as far as that was seen. */
  #sinceMs: number
  #done = 0
  #samples: readonly { readonly atMs: number; readonly rows: number }[] = []
  #fraction = 0

  constructor(startedAtMs: number) {
    this.#sinceMs = startedAtMs
  }

  observe(run: RepairRunStatus, nowMs: number): Progress {
    const rows = run.rowsSent + run.rowsReceived
    const recent = this.#samples.filter(({ atMs }) => atMs >= nowMs - rateWindowMs)
    this.#samples = [...recent, { atMs: nowMs, rows }]
    const [first] = this.#samples
    const elapsedMs = nowMs - (first?.atMs ?? nowMs)
    const rowsPerSecond = elapsedMs === 0 ? 0 : ((rows - (first?.rows ?? 0)) / elapsedMs) * 1000
    if (run.partitions.done > this.#done) {
      this.#done = run.partitions.done
      this.#sinceMs = nowMs
    }
    this.#fraction = Math.max(this.#fraction, fractionOf(run, nowMs - this.#sinceMs))
    return { fraction: this.#fraction, rowsPerSecond }
  }
}

/** Of the comparisons under way by time: they end nearly all at once, and how many rows differ is known at the end only. */
function fractionOf(run: RepairRunStatus, elapsedMs: number): number {
  const { partitions, underWay, state, etaSeconds } = run
  if (state === 'done' || partitions.total === 0) return 1
  const isSettled = etaSeconds !== null && elapsedMs >= settledMs
  const byTime = isSettled ? elapsedMs / (elapsedMs + etaSeconds * 1000) : 0
  return Math.min(0.99, (partitions.done + underWay * byTime) / partitions.total)
}

/** One line that says how far a repair is: its share, what it does a second, and how long it takes. */
export function progressLine(run: RepairRunStatus, { fraction, rowsPerSecond }: Progress): string {
  const { partitions, underWay, etaSeconds: eta } = run
  const atLeast = partitions.done + underWay < partitions.total ? 'at least ' : ''
  // The most telling first: a narrow terminal cuts off the end.
  const parts = [
    `${String(Math.floor(fraction * 100)).padStart(3)} %`,
    ...(eta === null ? [] : [`${atLeast}${showDuration(Math.ceil(eta))} left`]),
    `${Math.round(rowsPerSecond)} rows/s`,
    `${partitions.done}/${partitions.total} partitions`,
    count(run.differences, 'difference')
  ]
  return parts.join('  ')
}

/** The same with a bar, for one line of a terminal. */
export function progressBar(run: RepairRunStatus, progress: Progress, columns: number): string {
  const filled = Math.round(progress.fraction * barCells)
  const bar = `${'#'.repeat(filled)}${'.'.repeat(barCells - filled)}`
  return `[${bar}] ${progressLine(run, progress)}`.slice(0, Math.max(columns - 1, 1))
}

/** What was done, once it is over. */
export function runSummary(run: RepairRunStatus): string {
  const ended = run.finishedAt === null ? Date.parse(run.startedAt) : Date.parse(run.finishedAt)
  const seconds = Math.max(0, (ended - Date.parse(run.startedAt)) / 1000)
  const compared = `${run.partitions.done} of ${run.partitions.total} partitions compared`
  const found = count(run.differences, 'difference')
  const shipped = `${run.rowsSent} rows sent, ${run.rowsReceived} received`
  const lines = [
    `repair ${run.state}${run.dryRun ? ' (dry run: nothing was shipped)' : ''}: ${compared}, ${found}`,
    `${shipped}, ${showSize(run.dataBytes)} of rows, ${showSize(run.indexBytes)} of index, ${count(run.roundTrips, 'round trip')}, ${seconds.toFixed(1)} s`
  ]
  if (run.skipped.length > 0) lines.push(printable(`not reached: ${run.skipped.join(', ')}`))
  if (run.reason !== null) lines.push(printable(run.reason))
  return lines.join('\n')
}
