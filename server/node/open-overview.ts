import { idsOf } from '../../core/lists.ts'
import { pastChangesOf } from '../../ring/membership/history.ts'
import { targetOf } from '../../ring/ring.ts'
import { isPresent } from '../cluster/cluster-state.ts'
import { setupDangers } from '../membership/setup-dangers.ts'
import { spread } from '../peers/spread-records.ts'
import { History } from '../status/history/history.ts'
import { OverviewService, type OverviewSources } from '../status/overview-service.ts'
import type { NodeParts } from './node.ts'
import type { NodeCore } from './open-core.ts'
import { OwnStatus } from './own-status.ts'

const askTimeoutMs = 2000

export function openHistory(core: NodeCore): History {
  return new History({
    ...core,
    table: core.cluster.table,
    spread: (record) => void spread(core, [record], { until: 'majority', timeoutMs: askTimeoutMs })
  })
}

/** Connects the overview to a node. */
export function openOverview(node: NodeParts): OverviewService {
  const { cluster, peers, config, clock, selfId } = node

  const view: OverviewSources['view'] = (answers) => ({
    nowMs: clock.now(),
    ring: cluster.ring,
    featureLevel: cluster.featureLevel,
    members: cluster.members
      .filter((member) => member.id === selfId || isPresent(member))
      .map((member) => ({
        ...member,
        waiting: cluster.isWaiting(member.id),
        isReachable: peers.isRunning(member.id),
        acceptsWrites: peers.accepts(member.id, 'value'),
        featureLevelMax: peers.featureLevelMaxOf(member.id),
        answer: answers.get(member.id) ?? null
      })),
    quorumOf: node.requests.defaultQuorum,
    hasFallbacks: config.replication.sloppy && config.hints.enabled,
    dangers: setupDangers(node, targetOf(cluster.ring), (id) => answers.get(id)?.facts.processes),
    shortage: node.requests.shortage(),
    pastChanges: pastChangesOf(cluster.metadata.layouts)
  })
  const others = () => idsOf(cluster.others)

  return new OverviewService({
    ...node,
    async ask(id, request) {
      const outcome = await peers.ask(id, 'small', request, askTimeoutMs)
      return outcome.kind === 'noResponse' ? null : outcome
    },
    others,
    peers: () => others().filter(node.isUp),
    timers: peers.polls,
    view,
    ...new OwnStatus(node),
    async change() {
      const change =
        cluster.ring.phase === 'settled' ? null : (await node.membership.status()).change
      return change && { ...change, changes: [...change.changes] }
    }
  })
}
