import { asSentence, showCount, showSize } from '../../../core/wording.ts'
import type { ClusterSnapshot, SessionsReport } from '../../api-types.ts'
import { callMembers } from '../api/call-members.ts'
import { Card } from '../components/card.tsx'
import { NodeLink } from '../components/links.tsx'
import { DataTable, ScrollRegion, TableRow } from '../components/table.tsx'
import { Note } from '../components/text.tsx'
import { type Polling, usePolled } from '../hooks/use-polled.ts'
import { DescentCard } from './descent-card.tsx'
import { SessionsCard } from './sessions-card.tsx'

const head = [
  'Node',
  'Read repairs',
  'Hints waiting',
  'Tombstones waiting for a proof',
  'Waiting for the grace period',
  'Collected'
]

/** Shows the mechanisms that make the replicas equal: anti-entropy, read repair, hints and tombstones. */
export function RepairView({ snapshot, polling }: { snapshot: ClusterSnapshot; polling: Polling }) {
  const { data, error } = usePolled(fetchSessions, polling)
  return (
    <>
      <SessionsCard
        sessions={data?.sessions ?? []}
        failure={error || (data?.failure ?? '')}
        nowMs={snapshot.state.at}
      />
      <DescentCard nodeId={snapshot.state.node} latest={data?.latest} />
      <HealingCard snapshot={snapshot} />
    </>
  )
}

/** Returns the sessions of all members, and the descent of the latest one that found differences. */
async function fetchSessions() {
  const { answers, failure } = await callMembers<SessionsReport>('GET', 'repair/sessions')
  const sessions = answers
    .flatMap(({ node, result }) =>
      result.sessions.map((session, i) => ({
        ...session,
        node,
        descent: i === 0 ? result.descent : null
      }))
    )
    .sort((a, b) => b.startedAt.localeCompare(a.startedAt))
  return { sessions, latest: sessions.find(({ descent }) => descent !== null) ?? null, failure }
}

function HealingCard({ snapshot: { nodes, summary } }: { snapshot: ClusterSnapshot }) {
  const figure = (count: number | undefined) => (count === undefined ? '?' : showCount(count))
  const rows = nodes.map(({ id, hints, healing }) => (
    <TableRow
      key={id}
      cells={[
        <NodeLink name={id} />,
        figure(healing?.readRepairs),
        hints?.count
          ? `${showCount(hints.count)} (${showSize(hints.bytes)})`
          : figure(hints?.count),
        figure(healing?.tombstonesUnproven),
        figure(healing?.tombstonesInGrace),
        figure(healing?.tombstonesCollected)
      ]}
    />
  ))
  const heading = 'Read repairs, hints and tombstones'
  return (
    <Card id="healing" heading={heading}>
      <Note>
        A read repairs the stale replicas that it meets. A hint is a write that a node keeps for an
        absent replica. A tombstone marks a deleted key, until every replica is proven to have it.
        Read repairs and collected tombstones count from the start of each node.
      </Note>
      <ScrollRegion aria-label={`${heading} by node`}>
        <DataTable isWide head={head}>
          {rows}
        </DataTable>
      </ScrollRegion>
      {summary.waits.map((wait) => (
        <p>{asSentence(wait.summary)}</p>
      ))}
    </Card>
  )
}
