import { showCount } from '../../../core/wording.ts'
import type { SlowRequestList } from '../../../server/status/schemas.ts'
import { callNode } from '../api/call-node.ts'
import { ScrollCard } from '../components/card.tsx'
import { DataTable, TableRow } from '../components/table.tsx'
import { Note } from '../components/text.tsx'
import { commaList, nodesText, timeText } from '../format.ts'
import { type Polling, usePolled } from '../hooks/use-polled.ts'
import { printableName } from '../printable-name.ts'

export function SlowRequestsCard({ polling }: { polling: Polling }) {
  const { data, error } = usePolled(() => callNode<SlowRequestList>('GET', '/admin/slow'), polling)
  const { requests = [], missing = [] } = data ?? {}
  const note = error || (missing.length > 0 && `Without ${nodesText(missing)}.`)
  return (
    <ScrollCard
      id="slow-requests"
      kind="events"
      heading="Slow requests"
      hidden={requests.length === 0 && !error}
      aside={<Note>{note}</Note>}
    >
      <DataTable
        isWide
        head={['Ended', 'Node', 'Operation', 'Bucket', 'Token', 'Status', 'Took', 'Waited for']}
      >
        {requests.map(({ at, node, operation, buckets, token, status, durationMs, waitedFor }) => (
          <TableRow
            cells={[
              timeText(at),
              node,
              operation,
              commaList(...buckets.map(printableName)),
              token ?? '–',
              status,
              `${showCount(durationMs)} ms`,
              waitedFor ?? '–'
            ]}
          />
        ))}
      </DataTable>
    </ScrollCard>
  )
}
