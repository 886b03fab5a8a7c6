import type { Archive } from './format/archive.ts'
import type { Job } from './job.ts'

/** The node's limits on background work, through which a job leaves room for clients. */
export interface Courtesy {
  /** Whether the node is serving clients. */
  isBusy(): boolean
  /** Lets other work on the event loop go first. See `Pacer.giveWay`. */
  giveWay(sinceMs: number): Promise<number>
  /** Resolves when clients leave room for this many bytes, or soon after the signal aborts. */
  take(bytes: number, signal: AbortSignal): Promise<void>
}

/** The courtesy of a process that serves no clients. It never waits. */
export const noCourtesy: Courtesy = {
  isBusy: () => false,
  giveWay: async (sinceMs) => sinceMs,
  take: async () => {}
}

/** What every kind of job works with. */
export interface BackupJobContext {
  readonly archive: Archive
  readonly job: Job
  readonly courtesy: Courtesy
}

/** Waits until the job's rate limit and the node's clients allow these bytes. */
export async function pace({ job, courtesy }: BackupJobContext, bytes: number): Promise<void> {
  await job.pace(bytes)
  await courtesy.take(bytes, job.signal)
}
