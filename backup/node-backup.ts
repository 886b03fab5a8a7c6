import type { Jobs } from './jobs.ts'
import type { LeafSource } from './leaf-source.ts'
import type { SliceWorker } from './read/slice-worker.ts'
import type { Schedule } from './schedule.ts'

/** A node's part in backups: it serves leaves and restores slices for other nodes, runs jobs, and keeps the schedule. */
export interface NodeBackup {
  readonly leaves: LeafSource
  readonly slices: SliceWorker
  readonly jobs: Jobs
  readonly schedule: Schedule

  stop(): Promise<void>
}
