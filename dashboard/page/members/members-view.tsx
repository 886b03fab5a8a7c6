import type { ClusterSnapshot } from '../../api-types.ts'
import { ScrollCard } from '../components/card.tsx'
import { HistoryCard } from '../components/history-card.tsx'
import { DataTable, TableRow } from '../components/table.tsx'
import { groupByHost, type NodeGroup } from '../host-groups.ts'
import { isUnusualNode, MemberTable } from './member-table.tsx'
import { StagingCard } from './staging-card.tsx'

/** A longer list starts with the hosts that need attention, and leaves out the processes that need none. */
const shortListMax = 16

export function MembersView({ snapshot }: { snapshot: ClusterSnapshot }) {
  const { nodes, history } = snapshot
  const { groups } = snapshot.summary.tolerance
  const isNotable = (group: NodeGroup) =>
    nodes.length <= shortListMax || group.nodes.some(isUnusualNode)
  const all = groupByHost(nodes)
  const hosts = [...all.filter(isNotable), ...all.filter((host) => !isNotable(host))]
  return (
    <>
      <ScrollCard id="nodes" kind="tall" heading="Members">
        <MemberTable hosts={hosts} isListed={isNotable} />
      </ScrollCard>
      {groups.length > 1 && (
        <ScrollCard heading="Groups">
          <DataTable head={['Group', 'Members', 'Can lose']}>
            {groups.map(({ members, spare }, i) => (
              <TableRow cells={[i + 1, members.join(', '), spare]} />
            ))}
          </DataTable>
        </ScrollCard>
      )}
      <StagingCard snapshot={snapshot} />
      <HistoryCard
        heading="Membership changes"
        events={history.filter(({ kind }) => kind === 'members')}
      />
    </>
  )
}
