import { asSentence, showSize } from '../../../core/wording.ts'
import type { ClusterSnapshot } from '../../api-types.ts'
import { Card } from '../components/card.tsx'
import { NodeLink } from '../components/links.tsx'
import { DataTable, ScrollRegion, TableRow } from '../components/table.tsx'
import { Note } from '../components/text.tsx'
import { countText } from '../format.ts'
import { DescentCard } from './descent-card.tsx'

const head = [
  'Node',
  'Read repairs',
  'Hints waiting',
  'Tombstones waiting for a proof',
  'Waiting for the grace period',
  'Collected'
]

/** Shows the mechanisms that make the replicas equal: the Merkle trees, read repair, hints and tombstones. */
export function RepairView({ snapshot }: { snapshot: ClusterSnapshot }) {
  return (
    <>
      <DescentCard nodeId={snapshot.state.node} />
      <HealingCard snapshot={snapshot} />
    </>
  )
}

function HealingCard({ snapshot: { nodes, summary } }: { snapshot: ClusterSnapshot }) {
  const figure = (count: number | undefined) => (count === undefined ? '?' : countText(count))
  const rows = nodes.map(({ id, hints, healing }) => (
    <TableRow
      key={id}
      cells={[
        <NodeLink name={id} />,
        figure(healing?.readRepairs),
        hints?.count
          ? `${countText(hints.count)} (${showSize(hints.bytes)})`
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
        <DataTable head={head}>{rows}</DataTable>
      </ScrollRegion>
      {summary.waits.map((wait) => (
        <p>{asSentence(wait.summary)}</p>
      ))}
    </Card>
  )
}
