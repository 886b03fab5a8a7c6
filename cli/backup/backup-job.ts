import { setTimeout as sleep } from 'node:timers/promises'
import { AnnealClientError, type BackupJob, type BackupRequests } from '../../client/index.ts'
import type { Invocation } from '../common/command.ts'
import { failedExit } from '../common/exit.ts'
import { printable } from '../common/format.ts'
import { clientForJob, hasEndedJob, pollJob } from '../common/poll-job.ts'
import { clearLine } from '../common/terminal.ts'
import { showBackupProgress, showOutcome } from './wording.ts'

export interface RunningBackupJob {
  status(): Promise<BackupJob>
  cancel(): Promise<unknown>
}

const pollsPerSecond = 10

export async function startJobOnNode<Action extends keyof BackupRequests>(
  call: Pick<Invocation, 'client' | 'connection'>,
  action: Action,
  request: BackupRequests[Action]
): Promise<RunningBackupJob> {
  const client = clientForJob(call, call.client)
  const { id } = await client.startBackupJob(action, request)
  const explain = (thrown: unknown): never => {
    if (!(thrown instanceof AnnealClientError)) throw thrown
    if (!hasEndedJob(thrown)) {
      const message = `the node that runs the job does not answer, and the job may go on; \`anneal status\` shows its outcome once the node is back (${thrown.message})`
      throw failedExit(message)
    }
    const consequence =
      action === 'restore' ? 'the restore may be incomplete' : 'its outcome is unknown'
    const message = `lost the node that runs the job, and ${consequence}; run the command again (${thrown.message})`
    throw failedExit(message)
  }
  return {
    status: () => pollJob(() => client.backupJob(id)).catch(explain),
    cancel: () => pollJob(() => client.cancelBackupJob(id)).catch(explain)
  }
}

/** Shows a job's progress and then its outcome. Ctrl-C cancels the job. */
export async function followBackupJob(
  {
    options,
    terminal,
    isRedrawn,
    print
  }: Invocation<{ readonly watch?: boolean; readonly dryRun?: boolean | undefined }>,
  running: RunningBackupJob
): Promise<void> {
  const cancel = () => void running.cancel().catch(() => {})
  const shownReasons = new Set<string | null>()
  process.once('SIGINT', cancel)
  let job: BackupJob
  let shownNotes = 0
  try {
    job = await running.status()
    for (let poll = 1; job.state === 'running'; poll++) {
      // The user must learn at once that a restore skips keys, while a cancel can still help.
      for (const note of job.action === 'restore' ? job.notes.slice(shownNotes) : []) {
        if (isRedrawn) await terminal.out(clearLine)
        terminal.err(`${printable(note)}\n`)
        shownNotes++
      }
      const line = showBackupProgress(job)
      const isNewWait = job.phase === 'waiting' && job.reason && !shownReasons.has(job.reason)
      if (isRedrawn) void terminal.out(clearLine + line.slice(0, terminal.columns - 1))
      else if (poll % pollsPerSecond === 0 && (options.watch || isNewWait)) {
        shownReasons.add(job.reason)
        terminal.err(`${line}\n`)
      }
      await sleep(1000 / pollsPerSecond)
      job = await running.status()
    }
  } finally {
    process.off('SIGINT', cancel)
    if (isRedrawn) await terminal.out(clearLine)
  }
  const notes = job.notes.slice(isRedrawn ? shownNotes : 0)
  await print(job, (paint) => showOutcome({ ...job, notes }, options.dryRun === true, paint))
  if (job.state === 'done') return
  const lines = [job.reason ?? job.state, ...job.problems].map(printable)
  throw failedExit(lines.join('\n  '))
}
