import type { ClusterSnapshot } from '../../api-types.ts'
import { Card, ScrollCard } from '../components/card.tsx'
import { Facts } from '../components/facts.tsx'
import { HistoryCard } from '../components/history-card.tsx'
import { Mark } from '../components/mark.tsx'
import { hostAndProcessGroups, type NodeGroup } from '../host-groups.ts'
import { LoadCard } from '../load/load-card.tsx'
import { HostState, MemberTable } from './member-table.tsx'
import { nodeCards } from './node-figures.ts'

/** The page of a node, or of a host with all its processes. */
export function NodeView({ snapshot, name }: { snapshot: ClusterSnapshot; name: string }) {
  const group = hostAndProcessGroups(snapshot.nodes).find((each) => each.name === name)
  return (
    <>
      <h2 class="trail">
        <a href="#members">Members</a> / {name}{' '}
        <span id="node-state">
          {group ? (
            <HostState nodes={group.nodes} />
          ) : (
            <Mark tone="idle" text="not a member of this cluster" />
          )}
        </span>
      </h2>
      {group && <NodeDetails key={name} snapshot={snapshot} group={group} />}
    </>
  )
}

function NodeDetails({ snapshot, group }: { snapshot: ClusterSnapshot; group: NodeGroup }) {
  const { name, nodes } = group
  const hasAnswered = nodes.some(({ uptimeSeconds }) => uptimeSeconds !== null)
  const cards = Object.entries(nodeCards).map(([heading, figures]) => {
    const values = Object.entries(figures).map(([label, figure]) => [label, figure(nodes)] as const)
    return (
      values.some(([, value]) => value !== null) && (
        <Card heading={heading}>
          <Facts values={Object.fromEntries(values)} />
        </Card>
      )
    )
  })
  return (
    <div class="view">
      <div id="node-load" hidden={!hasAnswered}>
        <LoadCard name={name} nodes={nodes} nowMs={snapshot.state.at} isShown={hasAnswered} />
      </div>
      <div id="node-facts" class="columns">
        {cards}
      </div>
      {nodes.length > 1 && (
        <ScrollCard kind="tall" heading="Processes">
          <MemberTable hosts={[group]} isListed={() => true} />
        </ScrollCard>
      )}
      <HistoryCard
        id="node-history"
        heading="Outages and history"
        events={snapshot.history.filter((event) => concerns(event, group))}
      />
    </div>
  )
}

/** The subject of an outage, as `Liveness.sayDown` words it. */
const outageSubject = /^(?:host |process )?(\S+)(?: of host (\S+))? is down$/
/** The subject of the alarm of a node that has lost most members. */
const minoritySubject = /^\S+ cannot reach (.+?)(?:\. |$)/

/** Whether an event is about a node. Any node may record an alarm, so its subject says which node it concerns. */
function concerns(event: ClusterSnapshot['history'][number], { name, nodes }: NodeGroup): boolean {
  const { kind, subject } = event
  const isRecorder = nodes.some(({ id }) => id === event.node)
  if (kind !== 'alarm') return isRecorder
  const unreached = minoritySubject.exec(subject)?.[1]?.split(/, | and /)
  if (unreached !== undefined) {
    const isNamed = unreached.includes(name) || nodes.some(({ host }) => unreached.includes(host))
    return isNamed || isRecorder
  }
  const [, down, itsHost] = outageSubject.exec(subject) ?? []
  if (down !== undefined) return name === down || name === itsHost || nodes[0]?.host === down
  if (nodes.some(({ id }) => subject === `${id} is slow`)) return true
  // Any other alarm names the node that has raised it, unless it is about another node or the whole cluster.
  return isRecorder && subject.split(' ').some((word) => word === event.node)
}
