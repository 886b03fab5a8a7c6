import { asSentence } from '../../core/wording.ts'
import type { ClusterSnapshot } from '../api-types.ts'
import { Facts } from './components/facts.tsx'
import { Mark } from './components/mark.tsx'
import { countText } from './format.ts'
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

function clusterFacts({ nodes, summary }: ClusterSnapshot): Record<string, string | null> {
  const members = nodes.filter(isClusterMember)
  const running = members.filter(({ state }) => state !== 'down')
  const hosts = groupByHost(members).length
  const sharesHosts = hosts < members.length
  return {
    'Hosts up': sharesHosts ? `${groupByHost(running).length} of ${hosts}` : null,
    [sharesHosts ? 'Processes up' : 'Nodes up']: `${running.length} of ${members.length}`,
    Keys: summary.replicas.keys === null ? null : countText(summary.replicas.keys),
    'On disk': memberColumns['On disk'](nodes)
  }
}
