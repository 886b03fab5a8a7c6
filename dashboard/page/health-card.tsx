import { asSentence, showCount } from '../../core/wording.ts'
import type { ClusterSnapshot } from '../api-types.ts'
import { Facts } from './components/facts.tsx'
import { Mark } from './components/mark.tsx'
import { groupByHost, isClusterMember } from './host-groups.ts'
import { memberColumns } from './members/node-figures.ts'

export const healthMarks = {
  healthy: { tone: 'good', text: 'Healthy' },
  recovering: { tone: 'busy', text: 'Recovering' },
  degraded: { tone: 'warn', text: 'Degraded' },
  unavailable: { tone: 'bad', text: 'Unavailable' }
} as const

/** The health of the cluster, above every view. The node words it, as for `anneal status`. */
export function HealthCard({ snapshot }: { snapshot: ClusterSnapshot | null }) {
  const health = snapshot?.summary.health
  const mark = health && healthMarks[health.state]
  return (
    <section id="health" class={`card ${mark?.tone ?? ''}`} aria-label="Health">
      <p aria-live="polite">
        <span id="health-state">{mark && <Mark {...mark} />}</span>{' '}
        {health ? asSentence(health.summary) : <>&nbsp;</>}
        <small id="tolerance">
          {snapshot ? asSentence(snapshot.summary.tolerance.summary) : <>&nbsp;</>}
        </small>
      </p>
      {snapshot && <Facts values={clusterFacts(snapshot)} />}
    </section>
  )
}

function clusterFacts(snapshot: ClusterSnapshot): Record<string, string | null> {
  const { nodes, summary } = snapshot
  const members = nodes.filter(isClusterMember)
  const running = members.filter(({ state }) => state !== 'down')
  const hosts = groupByHost(members).length
  const sharesHosts = hosts < members.length
  const { keys } = summary.replicas
  const onDisk = memberColumns['On disk'](nodes)
  const haveAllReported = members.every(({ dataBytes }) => dataBytes !== null)
  return {
    'Hosts up': sharesHosts ? `${groupByHost(running).length} of ${hosts}` : null,
    [sharesHosts ? 'Processes up' : 'Nodes up']: `${running.length} of ${members.length}`,
    [isEveryPartitionCounted(snapshot) ? 'Keys' : 'Keys (partial count)']:
      keys === null ? null : showCount(keys),
    [haveAllReported ? 'On disk' : 'On disk (partial)']: onDisk
  }
}

/** Whether every partition has a complete copy on a node that has reported its keys. */
function isEveryPartitionCounted({ nodes, map }: ClusterSnapshot): boolean {
  const reporting = new Set(nodes.filter(({ keys }) => keys !== null).map(({ id }) => id))
  const counted = map.nodes
    .filter(({ id }) => reporting.has(id))
    .flatMap(({ partitions, states }) => partitions.filter((_, i) => states[i] !== 'filling'))
  return new Set(counted).size === map.partitions
}
