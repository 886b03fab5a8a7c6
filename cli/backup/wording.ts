import type { BackupJob, BackupListing } from '../../client/index.ts'
import { amount, roughDuration, showSize } from '../../core/wording.ts'
import { joinLines, printable, secondsSince, table, timeLeft } from '../common/format.ts'
import type { Paint } from '../common/terminal.ts'

export function showBackupProgress(job: BackupJob): string {
  const { phase, progress, etaSeconds, reason } = job
  if (phase === 'waiting') return printable(`waiting${reason === null ? '' : `: ${reason}`}`)
  // The most useful figures come first, because a narrow terminal cuts off the end.
  const parts = [
    `${phase} ${String(Math.floor(progress * 100)).padStart(3)} %`,
    ...timeLeft(etaSeconds),
    ...(reason === null ? [] : [reason]),
    ...(job.action === 'create' ? [`${amount(job.rowsSent, 'row')} sent`] : []),
    phase === 'restoring' ? `${job.restored} of ${amount(job.keys, 'key')}` : showSize(job.bytes)
  ]
  return printable(parts.join('  '))
}

/** Formats the result of a job. The reason for a failure is not included, because it goes to stderr. */
export function showOutcome(job: BackupJob, isDryRun: boolean, paint: Paint): string {
  const removed = job.removed.length > 0 ? [`deleted: ${job.removed.join(', ')}`] : []
  const details = joinLines([...removed, ...job.notes].map(printable))
  if (job.state !== 'done') return details
  const seconds = secondsSince(job.startedAt, job.finishedAt ?? job.startedAt)
  const [headline, figures] = summaryOf(job, isDryRun)
  return `${paint('good', printable(headline))}\n${figures}, ${seconds.toFixed(1)} s\n${details}`
}

function summaryOf(job: BackupJob, isDryRun: boolean): readonly [string, string] {
  const { backup, target, rows, keys } = job
  const size = showSize(job.bytes)
  if (job.action === 'create') {
    const figures = `${amount(rows, 'row')}, ${job.rowsSent} of them sent, ${size} written`
    return [`backup ${backup} is complete in ${target}`, figures]
  }
  if (job.action === 'verify') {
    return [
      `no damage found in ${target}`,
      `${amount(keys, 'key')} in backup ${backup}, ${size} read`
    ]
  }
  const verb = isDryRun ? 'dry run: would restore' : 'restored'
  const figures = `${keys} matched, ${job.skipped} skipped`
  return [`${verb} ${amount(job.restored, 'key')} from backup ${backup}`, figures]
}

export function showListing({ target, backups, problems }: BackupListing, paint: Paint): string {
  if (backups.length === 0) {
    return problems.length > 0 ? '' : `${printable(target)} holds no backup\n`
  }
  const showState = ({ badPacks, missingNodes }: BackupListing['backups'][number]) => {
    if (badPacks.length > 0) return paint('bad', amount(badPacks.length, 'bad pack'))
    if (missingNodes.length === 0) return 'complete'
    return paint('bad', printable(`incomplete, without ${missingNodes.join(' ')}`))
  }
  const rows = backups.map((backup) => [
    printable(backup.id),
    roughDuration(secondsSince(backup.startedAt)),
    printable(`${backup.cluster} ${backup.clusterId.slice(0, 8)}`),
    String(backup.rows),
    showSize(backup.bytes),
    showSize(backup.addedBytes),
    showState(backup)
  ])
  return table(['BACKUP', 'AGE', 'CLUSTER', 'ROWS', 'SIZE', 'ADDED', 'STATE'], rows)
}
