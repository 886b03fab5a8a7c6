import type { ClusterSnapshot } from '../../api-types.ts'
import { timeText, tookText } from '../format.ts'
import { ScrollCard } from './card.tsx'
import { OutcomeMark } from './mark.tsx'
import { DataTable, TableRow } from './table.tsx'

interface HistoryCardProps {
  id?: string
  heading: string
  events: ClusterSnapshot['history']
}

export function HistoryCard({ events, ...card }: HistoryCardProps) {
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
    <ScrollCard kind="events" hidden={events.length === 0} {...card}>
      <DataTable head={['Event', 'Outcome', 'Started', 'Took']}>{rows}</DataTable>
    </ScrollCard>
  )
}
