import type { NodeJson } from '../../api-types.ts'
import { NodeLink } from '../components/links.tsx'
import { Mark, type MarkProps } from '../components/mark.tsx'
import { DataTable, TableRow } from '../components/table.tsx'
import { commaList } from '../format.ts'
import { type NodeGroup, processGroups } from '../host-groups.ts'
import { memberColumns } from './node-figures.ts'

/** Lists each host with its processes below it. A column without any value is left out. */
export function MemberTable({
  hosts,
  isListed
}: {
  hosts: NodeGroup[]
  isListed: (process: NodeGroup) => boolean
}) {
  const all = hosts.flatMap(({ nodes }) => nodes)
  const columns = Object.entries(memberColumns).filter(([, figure]) => figure(all) !== null)
  const row = ({ name, nodes }: NodeGroup, level: 'host' | 'process') => (
    <TableRow
      key={`${level} ${name}`}
      cells={[
        <span class={level}>
          <NodeLink name={name} />
          {nodes.length > 1 && <small> {nodes.length} processes</small>}
        </span>,
        <HostState nodes={nodes} />,
        ...columns.map(([, figure]) => figure(nodes) ?? '–')
      ]}
    />
  )
  const subject = hosts.length < all.length ? 'Host' : 'Node'
  return (
    <DataTable isWide head={[subject, 'State', ...columns.map(([heading]) => heading)]}>
      {hosts.flatMap((host) => [
        row(host, 'host'),
        ...processGroups(host)
          .filter(isListed)
          .map((process) => row(process, 'process'))
      ])}
    </DataTable>
  )
}

export function isUnusualNode({ state, membership, downAsSeenBy, slowness }: NodeJson): boolean {
  return (
    state !== 'ready' || slowness !== null || membership !== 'normal' || downAsSeenBy.length > 0
  )
}

/** The state that the processes of a host share, or else how many of them are ready. */
export function HostState({ nodes }: { nodes: NodeJson[] }) {
  const [first, ...others] = nodes.map(markOfNode)
  if (first && others.every(({ text }) => text === first.text)) return <Mark {...first} />
  const ready = nodes.filter((node) => !isUnusualNode(node)).length
  return <Mark tone="warn" text={`${ready} of ${nodes.length} ready`} />
}

function markOfNode({ state, waiting, membership, downAsSeenBy, slowness }: NodeJson): MarkProps {
  if (waiting)
    return { tone: 'idle', text: commaList('waiting to join', state === 'down' && 'down') }
  const text = commaList(slowness === null ? state : 'slow', membership !== 'normal' && membership)
  if (state === 'down') return { tone: 'bad', text }
  if (downAsSeenBy.length > 0) {
    return { tone: 'warn', text: `${text}, cut off from ${downAsSeenBy.length}` }
  }
  return { tone: state === 'ready' && slowness === null ? 'good' : 'warn', text }
}
