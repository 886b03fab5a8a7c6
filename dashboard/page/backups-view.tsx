import type { JSX } from 'preact'
import type { BackupJob, BackupListing } from '../../client/gen/admin-types.ts'
import { roughDuration, showCount, showSize } from '../../core/wording.ts'
import { callMembers } from './api/call-members.ts'
import { ScrollCard } from './components/card.tsx'
import { ConfirmButton } from './components/confirm-button.tsx'
import type { ActionToConfirm } from './components/dialogs.tsx'
import { Mark, OutcomeMark } from './components/mark.tsx'
import { DataTable, TableRow } from './components/table.tsx'
import { EmptyNote, Note, Notice, ViewError, WithCode } from './components/text.tsx'
import { nodesText, percentText, timeText, tookText } from './format.ts'
import { type Polling, usePolled } from './hooks/use-polled.ts'

/** The answer of one member to `GET /admin/backups`. */
interface MemberBackups {
  schedule: { intervalMs: number; at: string } | null
  jobs: BackupJob[]
}

interface BackupActivity {
  /** The jobs of all members, the newest first. */
  readonly jobs: (BackupJob & { node: string })[]
  /** The first member that has a `backup.target`. */
  readonly scheduler: { node: string; intervalMs: number; at: string } | undefined
  /** Says which members did not answer. Null if all did. */
  readonly failure: string | null
}

const jobNames = { create: 'Backup', verify: 'Verification', restore: 'Restore' }
/** A listing reads every manifest in the target, so an open view repeats it only this often, or when a job has ended. */
const listingMs = 60_000

/** Shows the backups in the scheduled target and the recent jobs of all members, and starts a backup. */
export function BackupsView({
  polling,
  isAdmin
}: {
  polling: Polling
  isAdmin: boolean
}): JSX.Element {
  const isEnabled = polling.isEnabled && isAdmin
  const { data: activity, error } = usePolled(fetchActivity, { ...polling, isEnabled })
  const { scheduler, jobs = [], failure } = activity ?? {}
  const aside = (
    <>
      <Note>
        {scheduler &&
          `A backup runs every ${roughDuration(scheduler.intervalMs / 1000)}, aligned to ${scheduler.at} UTC.`}
      </Note>
      {scheduler && (
        <ConfirmButton
          id="start-backup"
          class="primary"
          confirmation={confirmBackup(scheduler.node)}
        >
          Back up now…
        </ConfirmButton>
      )}
    </>
  )
  const placeholder = isAdmin
    ? 'Loading…'
    : 'Only an access token with the role `admin` for all buckets can list the backups.'
  return (
    <>
      <ViewError text={error} />
      <ScrollCard id="stored" heading="Backups" aside={aside}>
        {activity ? (
          <StoredBackups activity={activity} polling={polling} />
        ) : (
          <EmptyNote text={placeholder} />
        )}
      </ScrollCard>
      <ScrollCard id="jobs" heading="Recent jobs" hidden={jobs.length === 0 && !failure}>
        {failure && <Notice text={failure} />}
        {jobs.length > 0 && <JobTable jobs={jobs} />}
      </ScrollCard>
    </>
  )
}

async function fetchActivity(): Promise<BackupActivity> {
  const { answers, failure } = await callMembers<MemberBackups>('GET', 'backups')
  const jobs = answers
    .flatMap(({ node, result }) => result.jobs.map((job) => ({ ...job, node })))
    .sort((a, b) => b.startedAt.localeCompare(a.startedAt))
  const [scheduler] = answers.flatMap(({ node, result: { schedule } }) =>
    schedule === null ? [] : { node, ...schedule }
  )
  return { jobs, scheduler, failure: failure === '' ? null : failure }
}

function confirmBackup(node: string): ActionToConfirm {
  return {
    title: 'Back up the cluster?',
    text: `${node} saves the data of the whole cluster to its target. No earlier backup is deleted.`,
    action: 'Back up',
    async run() {
      await callMembers('POST', `backups?node=${node}`)
      return 'The backup has started.'
    }
  }
}

function StoredBackups({ activity, polling }: { activity: BackupActivity; polling: Polling }) {
  const node = activity.scheduler?.node
  const endTimes = activity.jobs.map(({ finishedAt }) => finishedAt).filter((at) => at !== null)
  // The listing is fetched again whenever this text changes: when another node has the schedule, or when a job ends.
  const reloadOn = `${node} ${endTimes.join()}`

  async function fetchListing(): Promise<BackupListing | undefined> {
    const { answers } = await callMembers<BackupListing>('GET', `backups/stored?node=${node}`)
    return answers[0]?.result
  }

  const { data: listing, error } = usePolled(fetchListing, {
    isEnabled: polling.isEnabled && node !== undefined,
    intervalMs: listingMs,
    reloadOn
  })

  if (node === undefined) {
    return (
      <EmptyNote text="No running member has a backup schedule. Set `backup.target` to a directory or an S3 bucket." />
    )
  }
  if (error !== '') return <Notice text={error} />
  if (!listing) return <EmptyNote text="Loading…" />
  const { target, encrypted, backups, problems } = listing
  return (
    <>
      <Note>
        <WithCode
          text={`${node} writes ${encrypted ? 'encrypted' : 'unencrypted'} backups to \`${target}\`.`}
        />
      </Note>
      {problems.map((text) => (
        <Notice text={text} />
      ))}
      <DataTable
        isWide
        head={['Backup', 'State', 'Started', 'Took', 'Rows', 'Size', 'Added']}
        emptyText="The target holds no backup yet."
      >
        {backups.toReversed().map((backup) => (
          <TableRow
            key={backup.id}
            cells={[
              <code>{backup.id}</code>,
              backupMark(backup),
              timeText(backup.startedAt),
              tookText(backup),
              showCount(backup.rows),
              showSize(backup.bytes),
              showSize(backup.addedBytes)
            ]}
          />
        ))}
      </DataTable>
    </>
  )
}

function backupMark({ badPacks, complete, missingNodes }: BackupListing['backups'][number]) {
  if (badPacks.length > 0) return <Mark tone="bad" text="damaged" />
  if (complete) return <Mark tone="good" text="complete" />
  return <Mark tone="warn" text={`without ${nodesText(missingNodes)}`} />
}

function JobTable({ jobs }: { jobs: BackupActivity['jobs'] }) {
  return (
    <DataTable isWide head={['Job', 'Outcome', 'Node', 'Started', 'Took', 'Rows', 'Transferred']}>
      {jobs.map((job) => (
        <TableRow
          key={`${job.node} ${job.id}`}
          cells={[
            <span class="prose">
              {jobNames[job.action]}
              {[job.target, job.reason, ...job.problems, ...job.notes].map((text) => (
                <small>{text}</small>
              ))}
            </span>,
            job.state === 'running' ? (
              <Mark tone="busy" text={`${job.phase}, ${percentText(job.progress)}`} />
            ) : (
              <OutcomeMark outcome={job.state} />
            ),
            job.node,
            timeText(job.startedAt),
            tookText(job),
            showCount(job.rows),
            showSize(job.bytes)
          ]}
        />
      ))}
    </DataTable>
  )
}
