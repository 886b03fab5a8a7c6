import type { ClusterSnapshot } from '../../api-types.ts'
import { timeText, tookText } from '../format.ts'
import { Card } from './card.tsx'
import { OutcomeMark } from './mark.tsx'
import { DataTable, ScrollRegion, TableRow } from './table.tsx'

interface HistoryCardProps {
  id: string
  heading: string
  events: ClusterSnapshot['history']
  emptyText: string
}

export function HistoryCard({ id, heading, events, emptyText }: HistoryCardProps) {
  const rows = events.map((event) => (
    <TableRow
      cells={[
        <span class="prose">
          {event.subject}
          <small>{event.detail}</small>
        </span>,
        <OutcomeMark outcome={event.outcome} />,
        timeText(event.startedAt),
        tookText(event)
      ]}
    />
  ))
  return (
    <Card heading={heading} headingId={`${id}-title`}>
      <ScrollRegion id={id} kind="events" aria-labelledby={`${id}-title`}>
        <DataTable head={['Event', 'Outcome', 'Started', 'Took']} emptyText={emptyText}>
          {rows}
        </DataTable>
      </ScrollRegion>
    </Card>
  )
}
