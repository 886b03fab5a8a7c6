import type { ComponentChildren } from 'preact'
import type { ChangePlan } from '../../../client/gen/admin-types.ts'
import { sumOf } from '../../../core/lists.ts'
import { amount, showCount, showSize } from '../../../core/wording.ts'
import { Mark } from '../components/mark.tsx'
import { DataTable, ScrollRegion, TableRow } from '../components/table.tsx'
import { Note, WithCode } from '../components/text.tsx'
import { commaList } from '../format.ts'
import { colourAt, groupByHost, type NodeGroup } from '../host-groups.ts'
import { MovingRing } from './moving-ring.tsx'

type PlannedHost = NodeGroup<ChangePlan['nodes'][number]>

/** Shows the dangers of a plan, and which partitions and rows it moves. */
export function PlanDetails({
  plan,
  partitionCount
}: {
  plan: ChangePlan
  partitionCount: number
}) {
  const hosts = groupByHost(plan.nodes)
  const colours = new Map(hosts.flatMap(({ nodes }, i) => nodes.map(({ id }) => [id, colourAt(i)])))
  return (
    <div class="plan">
      <ul class="alarms">
        {plan.warnings.map((text) => (
          <li>
            <Mark tone="bad" text="Danger" /> <WithCode text={text} />
          </li>
        ))}
        {plan.notes.map((text) => (
          <li>
            <Mark tone="warn" text="Note" /> <WithCode text={text} />
          </li>
        ))}
      </ul>
      <MovingRing moves={plan.partitions} partitionCount={partitionCount} colours={colours} />
      <div>
        {plan.reasons.map((reason) => (
          <p>{reason}.</p>
        ))}
        <ScrollRegion aria-label="Nodes before and after">
          <HostTable hosts={hosts} />
        </ScrollRegion>
        <FoldedTable label="Transfers" head={['From → to', 'Partitions', 'Rows', 'Size']}>
          {plan.moves.map(({ from, to, partitions, rows, bytes }) => (
            <TableRow
              cells={[
                `${from ?? 'no replica'} → ${to}`,
                showCount(partitions),
                showCount(rows),
                showSize(bytes)
              ]}
            />
          ))}
        </FoldedTable>
        <FoldedTable label="Partitions that move" head={['Partition', 'Before', 'After']}>
          {plan.partitions.map(({ id, before, after }) => (
            <TableRow cells={[id, commaList(...before), commaList(...after)]} />
          ))}
        </FoldedTable>
      </div>
    </div>
  )
}

function FoldedTable(props: { label: string; head: string[]; children: ComponentChildren }) {
  return (
    <details>
      <summary>{props.label}</summary>
      <ScrollRegion aria-label={props.label}>
        <DataTable head={props.head}>{props.children}</DataTable>
      </ScrollRegion>
    </details>
  )
}

function HostTable({ hosts }: { hosts: PlannedHost[] }) {
  // This number of partitions fills a bar.
  const most = Math.max(
    1,
    ...hosts.flatMap((host) => [sum(host, 'partitionsBefore'), sum(host, 'partitionsAfter')])
  )
  const subject = hosts.some(({ nodes }) => nodes.length > 1) ? 'Host' : 'Node'
  const rows = hosts.map((host, i) => {
    const colour = colourAt(i)
    const before = sum(host, 'partitionsBefore')
    const after = sum(host, 'partitionsAfter')
    const { zone = '', freeBytes = null } = host.nodes[0] ?? {}
    return (
      <TableRow
        cells={[
          <p>
            <span class="node-name">
              <span class={`swatch ${colour}`} />
              {host.name}
            </span>
            <small>{zone && `zone ${zone}`}</small>
          </p>,
          <p>
            {before} → {after}
            <svg class="bars" viewBox="0 0 100 16" aria-hidden="true">
              <rect y={0} width={(before / most) * 100} height={7} class={`band ${colour} pale`} />
              <rect y={9} width={(after / most) * 100} height={7} class={`band ${colour}`} />
            </svg>
          </p>,
          <MovedAmount rows={sum(host, 'rowsIn')} bytes={sum(host, 'bytesIn')} />,
          <MovedAmount rows={sum(host, 'rowsOut')} bytes={sum(host, 'bytesOut')} />,
          freeBytes === null ? <Note>unknown</Note> : showSize(freeBytes)
        ]}
      />
    )
  })
  return (
    <DataTable head={[subject, 'Partitions', 'Receives', 'Gives up', 'Free disk']}>
      {rows}
    </DataTable>
  )
}

function MovedAmount({ rows, bytes }: { rows: number; bytes: number }) {
  if (rows === 0) return '–'
  return (
    <p>
      {showSize(bytes)}
      <small>{amount(rows, 'row')}</small>
    </p>
  )
}

function sum(
  host: PlannedHost,
  field: `partitions${'Before' | 'After'}` | `${'rows' | 'bytes'}${'In' | 'Out'}`
): number {
  return sumOf(host.nodes, (node) => node[field])
}
