import type { QuarantineEntry } from '../../client/gen/admin-types.ts'
import { showSize } from '../../core/wording.ts'
import { callMembers, type MemberAnswers } from './api/call-members.ts'
import { ScrollCard } from './components/card.tsx'
import { ConfirmButton } from './components/confirm-button.tsx'
import type { ActionToConfirm } from './components/dialogs.tsx'
import { DataLink } from './components/links.tsx'
import { DataTable, TableRow } from './components/table.tsx'
import { EmptyNote, Note, Notice, ViewError } from './components/text.tsx'
import { nodesText, timeText } from './format.ts'
import { type Polling, usePolled } from './hooks/use-polled.ts'
import { printableAddress } from './printable-name.ts'

const listedPerMemberMax = 100
const head = ['Key', 'Value', 'Written', 'Quarantined', 'Came from', 'Kept on', '']

export function QuarantineView({ polling }: { polling: Polling }) {
  const { data, error } = usePolled(
    () => callMembers<QuarantineEntry[]>('GET', 'quarantine'),
    polling
  )
  return (
    <>
      <ViewError text={error} />
      <ScrollCard id="quarantined" kind="tall" heading="Quarantine">
        <Note>
          A version is kept here if it reappears after all other replicas have deleted or replaced
          it, for example from an old disk. Clients do not see it.
        </Note>
        {data ? <VersionList {...data} /> : <EmptyNote text="Loading…" />}
      </ScrollCard>
    </>
  )
}

/** Several members may hold the same version, which is then listed once. */
function VersionList({ answers, failure }: MemberAnswers<QuarantineEntry[]>) {
  const newestFirst = answers
    .flatMap(({ result }) => result)
    .sort((a, b) => b.since.localeCompare(a.since))
  const rows = [...Map.groupBy(newestFirst, ({ id }) => id)].map(([id, copies]) => (
    <VersionRow key={id} copies={copies} />
  ))
  return (
    <>
      <Notice text={failure} />
      <DataTable isWide head={head} emptyText="No version was found in quarantine.">
        {rows}
      </DataTable>
      {answers.some(({ result }) => result.length >= listedPerMemberMax) && (
        <Note>Only the first {listedPerMemberMax} versions of each member are listed.</Note>
      )}
    </>
  )
}

function VersionRow({ copies }: { copies: QuarantineEntry[] }) {
  const oldest = copies.at(-1)
  if (oldest === undefined) return null
  const { id, node, bucket, key, lastModified } = oldest
  const version = `the version of "${printableAddress({ bucket, key })}" from ${timeText(lastModified)}`
  const dropEverywhere = () => callMembers('DELETE', `quarantine/${id}`, 'not_found')
  const restore: ActionToConfirm = {
    title: 'Restore this version?',
    text: `This writes ${version} again, and removes it from the quarantine of every member.`,
    action: 'Restore',
    async run() {
      await callMembers('POST', `quarantine/${id}/restore?node=${node}`)
      const { failure } = await dropEverywhere()
      return `The version is restored. ${failure}`
    }
  }
  const drop: ActionToConfirm = {
    title: 'Drop this version?',
    text: `This deletes ${version} from the quarantine of every member. It cannot be undone.`,
    action: 'Drop',
    async run() {
      const { answers, failure } = await dropEverywhere()
      if (failure !== '') return failure
      return answers.length > 0
        ? 'The version is dropped.'
        : 'The version was no longer in quarantine.'
    }
  }
  return (
    <TableRow
      cells={[
        <DataLink bucket={bucket} keyName={key} />,
        oldest.tombstone ? 'a delete' : showSize(oldest.bytes),
        timeText(lastModified),
        timeText(oldest.since),
        oldest.from || '–',
        nodesText(copies.map(({ node }) => node).sort()),
        <div class="row-buttons" data-needs="admin">
          <ConfirmButton name="Restore…" confirmation={restore}>
            Restore…
          </ConfirmButton>
          <ConfirmButton name="Drop…" confirmation={drop}>
            Drop…
          </ConfirmButton>
        </div>
      ]}
    />
  )
}
