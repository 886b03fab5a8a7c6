import { asSentence, capitalized, showCount } from '../../../core/wording.ts'
import type { ClusterSnapshot } from '../../api-types.ts'
import { Card, ScrollCard } from '../components/card.tsx'
import { HistoryCard } from '../components/history-card.tsx'
import { DataLink } from '../components/links.tsx'
import { Mark } from '../components/mark.tsx'
import { DataTable, TableRow } from '../components/table.tsx'
import { Note, WithCode } from '../components/text.tsx'
import { ageText } from '../format.ts'
import type { Polling } from '../hooks/use-polled.ts'
import type { ViewName } from '../hooks/use-route.ts'
import { LoadCard } from '../load/load-card.tsx'
import { ActivityCard } from './activity-card.tsx'
import { RepairButtons } from './repair-buttons.tsx'
import { ReplicaMap } from './replica-map.tsx'
import { SlowRequestsCard } from './slow-requests-card.tsx'

const severityMarks = {
  problem: { tone: 'bad', text: 'Problem' },
  warning: { tone: 'warn', text: 'Warning' },
  info: { tone: 'idle', text: 'Note' }
} as const

export function OverviewView({
  snapshot,
  view,
  polling
}: {
  snapshot: ClusterSnapshot
  view: ViewName
  polling: Polling
}) {
  const { summary, nodes, state } = snapshot
  return (
    <>
      {/* The view of a node has a card of its own. */}
      {view !== 'node' && (
        <LoadCard name="" nodes={nodes} nowMs={state.at} isShown={view === 'overview'} />
      )}
      <div class="columns">
        <Card id="attention" heading="Needs attention" hidden={summary.findings.length === 0}>
          <ul id="findings">
            {summary.findings.map(({ severity, text, advice }) => (
              <li class={severity}>
                <p>
                  <Mark {...severityMarks[severity]} /> <WithCode text={asSentence(text)} />
                </p>
                {advice !== '' && (
                  <Note>
                    <WithCode text={`${capitalized(advice)}.`} />
                  </Note>
                )}
              </li>
            ))}
          </ul>
        </Card>
        <ActivityCard summary={summary} nowMs={state.at} />
      </div>
      <ReplicasCard snapshot={snapshot} />
      <div class="columns">
        <HotKeysCard hotKeys={snapshot.hotKeys} />
        <HistoryCard id="history" heading="History" events={snapshot.history} />
      </div>
      <SlowRequestsCard polling={polling} />
    </>
  )
}

function ReplicasCard({ snapshot }: { snapshot: ClusterSnapshot }) {
  const { replicas, entropy } = snapshot.summary
  return (
    <section class="card" aria-labelledby="map-title">
      <div class="card-head">
        <div>
          <h2 id="map-title">Replicas</h2>
          <p id="equal">
            {[...entropy, replicas].map(({ summary }) => asSentence(summary)).join(' ')}
            {replicas.verifiedAt &&
              ` Last verified ${ageText(replicas.verifiedAt, snapshot.state.at)} ago.`}
          </p>
        </div>
        <RepairButtons nodes={snapshot.nodes} />
      </div>
      <ReplicaMap snapshot={snapshot} />
    </section>
  )
}

function HotKeysCard({ hotKeys }: { hotKeys: ClusterSnapshot['hotKeys'] }) {
  const most = Math.max(1, ...hotKeys.map((each) => each.readsPerSecond + each.writesPerSecond))
  const rows = hotKeys.map(({ bucket, key, readsPerSecond, writesPerSecond }) => (
    <TableRow
      key={JSON.stringify([bucket, key])}
      cells={[
        <DataLink bucket={bucket} keyName={key} />,
        <progress
          value={readsPerSecond + writesPerSecond}
          max={most}
          aria-label="Requests, compared with the hottest key"
        />,
        rateText(readsPerSecond),
        rateText(writesPerSecond)
      ]}
    />
  ))
  return (
    <ScrollCard id="hot-keys" heading="Hottest keys" hidden={rows.length === 0}>
      <DataTable head={['Key', '', 'Reads/s', 'Writes/s']}>{rows}</DataTable>
    </ScrollCard>
  )
}

function rateText(perSecond: number): string {
  return perSecond > 0 && perSecond < 10 ? perSecond.toFixed(1) : showCount(perSecond)
}
