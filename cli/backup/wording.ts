import type { BackupJob, BackupListing } from '../../client/index.ts'
import { showSize } from '../../core/show-size.ts'
import { printable, showCount, showDuration, table } from '../common/format.ts'
import type { Paint } from '../common/terminal.ts'

export function showBackupProgress(job: BackupJob): string {
  const { phase, progress, etaSeconds, reason } = job
  if (phase === 'waiting') return printable(`waiting${reason === null ? '' : `: ${reason}`}`)
  // The most useful figures come first, because a narrow terminal cuts off the end.
  const parts = [
    `${phase} ${String(Math.floor(progress * 100)).padStart(3)} %`,
    ...(etaSeconds === null ? [] : [`${showDuration(etaSeconds)} left`]),
    ...(reason === null ? [] : [reason]),
    ...(job.action === 'create' ? [`${showCount(job.rowsSent, 'row')} sent`] : []),
    phase === 'restoring' ? `${job.restored} of ${showCount(job.keys, 'key')}` : showSize(job.bytes)
  ]
  return printable(parts.join('  '))
}

/** Formats the result of a job. The reason for a failure is not included, because it goes to stderr. */
export function showOutcome(job: BackupJob, isDryRun: boolean, paint: Paint): string {
  const removed = job.removed.length > 0 ? [`deleted: ${job.removed.join(', ')}`] : []
  const details = [...removed, ...job.notes].map((line) => `${printable(line)}\n`).join('')
  if (job.state !== 'done') return details
  const seconds = (Date.parse(job.finishedAt ?? job.startedAt) - Date.parse(job.startedAt)) / 1000
  const [headline, figures] = summaryOf(job, isDryRun)
  return `${paint('good', printable(headline))}\n${figures}, ${seconds.toFixed(1)} s\n${details}`
}

function summaryOf(job: BackupJob, isDryRun: boolean): readonly [string, string] {
  const { backup, target, rows, keys } = job
  const size = showSize(job.bytes)
  if (job.action === 'create') {
    const figures = `${showCount(rows, 'row')}, ${job.rowsSent} of them sent, ${size} written`
    return [`backup ${backup} is complete in ${target}`, figures]
  }
  if (job.action === 'verify') {
    return [
      `no damage found in ${target}`,
      `${showCount(keys, 'key')} in backup ${backup}, ${size} read`
    ]
  }
  const verb = isDryRun ? 'dry run: would restore' : 'restored'
  const figures = `${keys} matched, ${job.skipped} left alone`
  return [`${verb} ${showCount(job.restored, 'key')} from backup ${backup}`, figures]
}

export function showListing({ target, backups, problems }: BackupListing, paint: Paint): string {
  if (backups.length === 0) {
    return problems.length > 0 ? '' : `${printable(target)} holds no backup\n`
  }
  const rows = backups.map((backup) => [
    printable(backup.id),
    showDuration(Math.max(0, Date.now() - Date.parse(backup.startedAt)) / 1000),
    printable(`${backup.cluster} ${backup.clusterId.slice(0, 8)}`),
    String(backup.rows),
    showSize(backup.bytes),
    showSize(backup.addedBytes),
    showState(backup, paint)
  ])
  return table(['BACKUP', 'AGE', 'CLUSTER', 'ROWS', 'SIZE', 'ADDED', 'STATE'], rows)
}

function showState(
  { badPacks, missingNodes }: BackupListing['backups'][number],
  paint: Paint
): string {
  if (badPacks.length > 0) return paint('bad', showCount(badPacks.length, 'bad pack'))
  if (missingNodes.length === 0) return 'complete'
  return paint('bad', printable(`incomplete, without ${missingNodes.join(' ')}`))
}
