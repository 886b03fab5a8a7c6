import { capitalized, showCount, showSize } from '../../../core/wording.ts'
import type { SessionsReport } from '../../api-types.ts'
import { Card } from '../components/card.tsx'
import { OutcomeMark } from '../components/mark.tsx'
import { DataTable, ScrollRegion, TableRow } from '../components/table.tsx'
import { Note, Notice } from '../components/text.tsx'
import { ageText } from '../format.ts'

/** A session and the node that has initiated it. Only the latest session of a node that found differences has a descent. */
export type NodeSession = SessionsReport['sessions'][number] &
  Pick<SessionsReport, 'descent'> & { readonly node: string }

const shownMax = { withDifferences: 5, others: 3 }
const head = [
  'Replicas',
  'Started',
  'Kind',
  'Outcome',
  'Rows compared',
  'Differences',
  'Rows read',
  'Spared by the key log',
  'Traffic'
]

interface SessionsCardProps {
  /** The newest first. */
  sessions: readonly NodeSession[]
  /** Says which members did not answer, or is empty. */
  failure: string
  nowMs: number
}

/** Lists the latest anti-entropy sessions of the cluster, and the latest ones that found differences. */
export function SessionsCard({ sessions, failure, nowMs }: SessionsCardProps) {
  const shown = new Set([
    ...sessions.filter(({ differences }) => differences > 0).slice(0, shownMax.withDifferences),
    ...sessions.filter(({ differences }) => differences === 0).slice(0, shownMax.others)
  ])
  const rows = sessions
    .filter((session) => shown.has(session))
    .map((session) => (
      <TableRow
        cells={[
          `${session.node} ↔ ${session.peer}`,
          `${ageText(session.startedAt, nowMs)} ago`,
          capitalized(session.kind),
          <OutcomeMark outcome={session.outcome} />,
          showCount(session.keysCompared),
          session.differences > 0 ? <b>{showCount(session.differences)}</b> : 'none',
          showCount(session.rowsRead),
          session.leavesCompared === 0
            ? '–'
            : `${showCount(session.leavesExplained)} of ${showCount(session.leavesCompared)} leaf scans`,
          showSize(session.indexBytes + session.dataBytes)
        ]}
      />
    ))
  const heading = 'Anti-entropy sessions'
  return (
    <Card id="sessions" heading={heading} hidden={rows.length === 0 && !failure}>
      <Note>
        In the background, pairs of replicas compare their Merkle trees. Where a leaf differs, the
        key log names the keys that have changed, which spares a scan of all rows in the leaf. A
        node forgets its sessions when it restarts.
      </Note>
      <Notice text={failure} />
      <ScrollRegion aria-label={heading}>
        <DataTable isWide head={head} emptyText="No session is known.">
          {rows}
        </DataTable>
      </ScrollRegion>
    </Card>
  )
}
