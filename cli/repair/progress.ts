import { setTimeout as sleep } from 'node:timers/promises'
import type { AnnealClient, RepairRunStatus } from '../../client/index.ts'
import { showSize } from '../../core/show-size.ts'
import { printable, showCount, showDuration } from '../common/format.ts'

const barCells = 16
const pollsPerSecond = 5
const rateWindowMs = 3000

export interface Progress {
  /** The completed fraction, from 0 to 1. */
  readonly fraction: number
  readonly rowsPerSecond: number
}

/** Polls a repair until it ends or `signal` aborts, and returns its last status. `isLineDue` is true once a second. */
export async function followRepair(
  client: AnnealClient,
  id: string,
  signal: AbortSignal,
  show: (run: RepairRunStatus, progress: Progress, isLineDue: boolean) => void
): Promise<RepairRunStatus> {
  const progress = new RepairProgress()
  for (let poll = 1; ; poll++) {
    const run = await client.repairRun(id)
    show(run, progress.observe(run, performance.now()), poll % pollsPerSecond === 0)
    if (run.state !== 'running' || signal.aborted) return run
    await sleep(1000 / pollsPerSecond)
  }
}

/** Derives the rate from successive statuses of one repair. Times are monotonic milliseconds. */
export class RepairProgress {
  #samples: readonly { readonly atMs: number; readonly rows: number }[] = []

  observe(run: RepairRunStatus, nowMs: number): Progress {
    const rows = run.rowsSent + run.rowsReceived
    const recent = this.#samples.filter(({ atMs }) => atMs >= nowMs - rateWindowMs)
    this.#samples = [...recent, { atMs: nowMs, rows }]
    const [first] = this.#samples
    const elapsedMs = nowMs - (first?.atMs ?? nowMs)
    const rowsPerSecond = elapsedMs === 0 ? 0 : ((rows - (first?.rows ?? 0)) / elapsedMs) * 1000
    return { fraction: run.progress, rowsPerSecond }
  }
}

export function showRepairProgress(
  run: RepairRunStatus,
  { fraction, rowsPerSecond }: Progress
): string {
  const { etaSeconds: eta } = run
  // The most useful figures come first, because a narrow terminal cuts off the end.
  const parts = [
    `${String(Math.floor(fraction * 100)).padStart(3)} %`,
    ...(eta === null ? [] : [`${showDuration(Math.ceil(eta))} left`]),
    `${Math.round(rowsPerSecond)} rows/s`,
    showCount(run.differences, 'difference')
  ]
  return printable(parts.join('  '))
}

export function showRepairBar(run: RepairRunStatus, progress: Progress, columns: number): string {
  const filled = Math.round(progress.fraction * barCells)
  const bar = `${'#'.repeat(filled)}${'.'.repeat(barCells - filled)}`
  return `[${bar}] ${showRepairProgress(run, progress)}`.slice(0, Math.max(columns - 1, 1))
}

export function showRepairSummary(run: RepairRunStatus): string {
  const ended = Date.parse(run.finishedAt ?? run.startedAt)
  const seconds = Math.max(0, (ended - Date.parse(run.startedAt)) / 1000)
  const compared = `${run.partitions.done} of ${run.partitions.total} partitions compared`
  const found = showCount(run.differences, 'difference')
  const shipped = `${run.rowsSent} rows sent, ${run.rowsReceived} received`
  const outcome = run.state === 'done' && run.skipped.length > 0 ? 'incomplete' : run.state
  const lines = [
    `repair ${outcome}${run.dryRun ? ' (dry run: nothing was shipped)' : ''}: ${compared}, ${found}`,
    `${shipped}, ${showSize(run.dataBytes)} of rows, ${showSize(run.indexBytes)} of index, ${showCount(run.roundTrips, 'round trip')}, ${seconds.toFixed(1)} s`
  ]
  if (run.skipped.length > 0) lines.push(printable(`not reached: ${run.skipped.join(', ')}`))
  if (run.reason !== null) lines.push(printable(run.reason))
  return lines.join('\n')
}
