import type { ClusterSnapshot } from '../../api-types.ts'
import { Card, ScrollCard } from '../components/card.tsx'
import { Facts } from '../components/facts.tsx'
import { HistoryCard } from '../components/history-card.tsx'
import { Mark } from '../components/mark.tsx'
import { hostAndProcessGroups, type NodeGroup } from '../host-groups.ts'
import { LoadCard, type LoadRange } from '../load/load-card.tsx'
import { HostState, MemberTable } from './member-table.tsx'
import { nodeCards } from './node-figures.ts'

/** The page of a node, or of a host with all its processes. */
export function NodeView(props: { snapshot: ClusterSnapshot; name: string; range: LoadRange }) {
  const { snapshot, name, range } = props
  const group = hostAndProcessGroups(snapshot.nodes).find((each) => each.name === name)
  return (
    <>
      <h2 class="trail">
        <a href="#members">Members</a> / <span id="node-name">{name}</span>{' '}
        <span id="node-state">
          {group ? (
            <HostState nodes={group.nodes} />
          ) : (
            <Mark tone="idle" text="not a member of this cluster" />
          )}
        </span>
      </h2>
      {group && <NodeDetails key={name} snapshot={snapshot} group={group} range={range} />}
    </>
  )
}

function NodeDetails(props: { snapshot: ClusterSnapshot; group: NodeGroup; range: LoadRange }) {
  const { snapshot, group, range } = props
  const { name, nodes } = group
  const hasAnswered = nodes.some(({ uptimeSeconds }) => uptimeSeconds !== null)
  const cards = Object.entries(nodeCards).map(([heading, figures]) => {
    const known = Object.entries(figures).flatMap(([label, figure]) => {
      const value = figure(nodes)
      return value === null ? [] : [[label, value] as const]
    })
    return (
      known.length > 0 && (
        <Card key={heading} heading={heading}>
          <Facts values={Object.fromEntries(known)} />
        </Card>
      )
    )
  })
  return (
    <div id="node-details" class="view">
      <div id="node-load" hidden={!hasAnswered}>
        <LoadCard
          name={name}
          nodes={nodes}
          nowMs={snapshot.state.at}
          range={range}
          isShown={hasAnswered}
        />
      </div>
      <div id="node-facts" class="columns">
        {cards}
      </div>
      {nodes.length > 1 && (
        <ScrollCard id="processes" kind="tall" heading="Processes">
          <MemberTable hosts={[group]} isListed={() => true} />
        </ScrollCard>
      )}
      <HistoryCard
        id="node-history"
        heading="History"
        events={snapshot.history.filter(({ node }) => nodes.some(({ id }) => id === node))}
        emptyText={`${name} has not reported a repair, backup or alarm.`}
      />
    </div>
  )
}
