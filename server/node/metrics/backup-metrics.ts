import type { Node } from '../node.ts'
import type { MetricTable } from './node-metrics.ts'

export function backupMetrics({ backup: { schedule, jobs }, config }: Node): MetricTable {
  return {
    anneal_backup_age_seconds: [
      'Time since the latest complete backup of the cluster began',
      [[[], schedule.ageMs && schedule.ageMs / 1000]]
    ],
    anneal_backup_interval_seconds: [
      'The expected time between two backups',
      config.backup.intervalMs / 1000
    ],
    anneal_backup_failures_total: ['Failed backups, checks and restores', jobs.failures]
  }
}
