import { setTimeout as sleep } from 'node:timers/promises'
import { type AnnealClient, AnnealClientError, type RepairRunStatus } from '../../client/index.ts'
import { RecentRate } from '../../core/recent-rate.ts'
import { amount, showSize } from '../../core/wording.ts'
import { failedExit } from '../common/exit.ts'
import { printable, secondsSince, timeLeft } from '../common/format.ts'
import { hasEndedJob, pollJob } from '../common/poll-job.ts'

const barCells = 16
const pollsPerSecond = 5

/** Polls a repair until it ends or `signal` aborts, and returns its last status. `isLineDue` is true once a second. */
export async function followRepair(
  client: AnnealClient,
  id: string,
  signal: AbortSignal,
  show: (run: RepairRunStatus, rowsPerSecond: number, isLineDue: boolean) => void
): Promise<RepairRunStatus> {
  const rate = new RecentRate({ monotonic: () => performance.now() })
  for (let poll = 1; ; poll++) {
    const run = await pollJob(() => client.repairRun(id)).catch(explainLoss)
    rate.observe(run.rowsSent + run.rowsReceived)
    show(run, rate.perSecond, poll % pollsPerSecond === 0)
    if (run.state !== 'running' || signal.aborted) return run
    await sleep(1000 / pollsPerSecond)
  }
}

function explainLoss(thrown: unknown): never {
  if (!(thrown instanceof AnnealClientError && hasEndedJob(thrown))) throw thrown
  throw failedExit(
    `the node that ran the repair has stopped, which ended the repair; run the command again (${thrown.message})`
  )
}

export function showRepairProgress(run: RepairRunStatus, rowsPerSecond: number): string {
  const reasons = run.state === 'running' && run.reason !== null ? [run.reason] : []
  const findings = [`${Math.round(rowsPerSecond)} rows/s`, amount(run.differences, 'difference')]
  // The most useful figures come first, because a narrow terminal cuts off the end.
  const parts = [
    `${String(Math.floor(run.progress * 100)).padStart(3)} %`,
    ...timeLeft(run.etaSeconds),
    ...(run.differences > 0 ? [...findings, ...reasons] : [...reasons, ...findings])
  ]
  return printable(parts.join('  '))
}

export function showRepairBar(
  run: RepairRunStatus,
  rowsPerSecond: number,
  columns: number
): string {
  const filled = Math.round(run.progress * barCells)
  const bar = '#'.repeat(filled).padEnd(barCells, '.')
  return `[${bar}] ${showRepairProgress(run, rowsPerSecond)}`.slice(0, columns - 1)
}

export function showRepairSummary(run: RepairRunStatus): string {
  const seconds = secondsSince(run.startedAt, run.finishedAt ?? run.startedAt)
  const { done, total } = run.partitions
  // A run compares each partition with each of its other replicas.
  const compared = `${done} of ${amount(total, 'pair')} of replicas compared`
  const found = amount(run.differences, 'difference')
  const shipped = `${amount(run.rowsSent, 'row')} sent, ${run.rowsReceived} received`
  const outcome = run.state === 'done' && run.skipped.length > 0 ? 'incomplete' : run.state
  const lines = [
    `repair ${outcome}${run.dryRun ? ' (dry run: nothing was shipped)' : ''}: ${compared}, ${found}`,
    `${shipped}, ${showSize(run.dataBytes)} of rows, ${showSize(run.indexBytes)} of index, ${amount(run.roundTrips, 'round trip')}, ${seconds.toFixed(1)} s`
  ]
  if (run.skipped.length > 0) lines.push(printable(`not reached: ${run.skipped.join(', ')}`))
  if (run.reason !== null) lines.push(printable(run.reason))
  return lines.join('\n')
}
