import type { NodeBackup } from '../../../backup/node-backup.ts'
import type { PeriodicScrub } from '../../../repair/schedule/periodic-scrub.ts'
import { storageReport } from '../../admin/storage-report.ts'
import { warningBytesOf } from '../../process/disk-watch.ts'
import type { NodeStorage } from '../open-storage.ts'
import type { MetricTable } from './node-metrics.ts'

/** The metrics of the database and its disk. */
export function storageMetrics({
  store,
  disk,
  space,
  throttle,
  values
}: Pick<NodeStorage, 'store' | 'disk' | 'space' | 'throttle' | 'values'>): MetricTable {
  const report = storageReport({ space, throttle, values, store })
  return {
    anneal_storage_pending_bytes: ['Bytes waiting to be written', store.pendingBytes],
    anneal_storage_live_bytes: ['Size of the current rows and values', report.liveBytes],
    anneal_storage_dead_bytes: ['Size of dead rows that may be on disk', report.deadBytes],
    anneal_storage_compaction_debt_bytes: [
      'Bytes that the pending compactions must rewrite',
      report.compactionDebtBytes
    ],
    anneal_storage_write_amplification: [
      'Bytes written to disk for each byte stored',
      report.writeAmplification
    ],
    anneal_storage_table_written_bytes_total: [
      'Bytes that flushes and compactions have written',
      throttle.stats?.writtenBytes ?? 0
    ],
    anneal_storage_throttled_seconds_total: [
      'Time for which writes were held back for compactions',
      throttle.delayedMs / 1000
    ],
    anneal_value_files_live_bytes: ['Size of the current values in files', report.fileLiveBytes],
    anneal_value_files_dead_bytes: ['Size of the dead values in files', report.fileDeadBytes],
    anneal_value_files_moved_bytes_total: [
      'Bytes that the mover has copied',
      values.totals.movedBytes
    ],
    anneal_value_cache_hits_total: ['Large values read from their cache', report.valueCacheHits],
    anneal_value_cache_misses_total: ['Large values read from the disk', report.valueCacheMisses],
    anneal_disk_free_bytes: ['Free space on the data disk', disk.space?.freeBytes ?? NaN],
    anneal_disk_size_bytes: ['Size of the data disk', disk.space?.totalBytes ?? NaN],
    anneal_disk_free_min_bytes: [
      'Free space below which values are refused',
      disk.minFreeBytes ?? NaN
    ],
    anneal_disk_free_warning_bytes: [
      'Free space below which the disk counts as nearly full',
      warningBytesOf(disk.space?.totalBytes ?? NaN, disk.minFreeBytes ?? NaN)
    ],
    anneal_disk_writes_refused: ['1 while values are refused', Number(disk.full !== null)],
    anneal_disk_deletes_refused: [
      '1 while deletes are refused too',
      Number(disk.refusal('delete') !== null)
    ]
  }
}

/** The metrics of the scrub and of salvage. `salvagedMs` is null unless this run of the node began with a salvage. */
export function damageMetrics(scrub: PeriodicScrub, salvagedMs: number | null): MetricTable {
  const scrubbed = scrub.counters
  const salvagedSeconds = salvagedMs === null ? 0 : Math.floor(salvagedMs / 1000)
  return {
    anneal_storage_salvaged_timestamp_seconds: [
      'When the node started after a loss of data; 0 if it did not',
      salvagedSeconds
    ],
    anneal_scrub_rows_total: ['Rows checked by the scrub', scrubbed.rows],
    anneal_scrub_damaged_leaves_total: ['Damaged leaves found by the scrub', scrubbed.leaves],
    anneal_scrub_progress_ratio: ['Progress of the current scrub', scrub.progress],
    anneal_scrub_rounds_total: ['Completed scrubs of all rows', scrubbed.rounds]
  }
}

/** The metrics of backups. `intervalMs` is the setting `backup.intervalMs`. */
export function backupMetrics({ schedule, jobs }: NodeBackup, intervalMs: number): MetricTable {
  const { ageMs } = schedule
  return {
    anneal_backup_age_seconds: [
      'Time since the latest complete backup of the cluster began',
      [[[], ageMs === null ? null : ageMs / 1000]]
    ],
    anneal_backup_interval_seconds: ['The expected time between two backups', intervalMs / 1000],
    anneal_backup_failures_total: ['Failed backups, checks and restores', jobs.failures]
  }
}
