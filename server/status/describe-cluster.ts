import { distinct, idsOf, mapById, sum, sumOf } from '../../core/lists.ts'
import { namesThat } from '../../core/wording.ts'
import { clusterHistory, runningRepairs, waitsOf } from './assess/activity.ts'
import { type Availability, assessAvailability } from './assess/availability.ts'
import { assessCopies, type PartitionState } from './assess/copies.ts'
import { differingSettings } from './assess/differing-settings.ts'
import { backlogsOf, divergenceFindings, entropyOf } from './assess/entropy.ts'
import { finding } from './assess/finding.ts'
import { Liveness } from './assess/liveness.ts'
import { nodeFindings } from './assess/node-findings.ts'
import { assessReplicas } from './assess/replicas.ts'
import { securityFindings } from './assess/security-findings.ts'
import { assessTolerance } from './assess/tolerance.ts'
import { assessVotes } from './assess/votes.ts'
import type { ClusterView, MemberView } from './cluster-view.ts'
import { mergeHotKeys } from './collect/hot-keys.ts'
import type { Finding, Overview, PartitionMap } from './schemas.ts'

export interface ClusterDescription {
  readonly overview: Overview
  readonly map: PartitionMap
}

const severities: readonly Finding['severity'][] = ['problem', 'warning', 'info']

/**
 * Describes the cluster. `/admin/status`, `anneal status`, `anneal doctor`, the dashboard and the `anneal_cluster`
 * metrics all show this result, so they cannot disagree.
 */
export function describeCluster(view: ClusterView): ClusterDescription {
  const liveness = new Liveness(view)
  const availability = assessAvailability(view, liveness)
  const states = assessCopies(view, liveness)
  const { replicas, laggingNodes, ...assessed } = assessReplicas(view, liveness, states)
  const votes = assessVotes(view, liveness)
  const backlogs = backlogsOf(view, liveness, states)
  const findings = [
    ...availabilityFindings(view, availability),
    ...(votes ? [votes] : []),
    ...nodeFindings(view, liveness),
    ...differingSettings(liveness),
    ...securityFindings(liveness, view.nowMs),
    ...divergenceFindings(backlogs, liveness),
    ...assessed.findings,
    ...view.dangers
  ].sort((a, b) => severities.indexOf(a.severity) - severities.indexOf(b.severity))
  // These members do not vote, or have unrepaired damage. Until they and the lagging ones have caught up, a fault of
  // another node does harm.
  const impaired = liveness.answered.filter(
    ({ facts }) => facts.unrepaired > 0 || facts.votes?.abstentions.length
  )
  const catchingUp = distinct([...laggingNodes, ...idsOf(impaired)]).sort()
  const map = mapOf(view, states)
  const owned = Map.groupBy(view.ring.owners, (id) => id)
  const overview = {
    health: healthOf(availability, findings, liveness.hosts.hostsOf(catchingUp)),
    replicas,
    tolerance: assessTolerance(view, liveness),
    // Several members may report the same finding.
    findings: [...new Map(findings.map((each) => [each.text, each])).values()],
    repairs: runningRepairs(liveness, backlogs),
    featureLevel: view.featureLevel,
    change: view.change,
    waits: waitsOf(view, liveness),
    entropy: entropyOf(backlogs, liveness),
    nodes: view.members.map((member, i) => ({
      ...describeNode(view, liveness, member, map.nodes[i]?.verifiedAt ?? []),
      partitionsOwned: owned.get(member.id)?.length ?? 0
    })),
    // These keys come from all buckets, so a route must filter them with `visibleHotKeys`.
    hotKeys: mergeHotKeys(liveness.answered.map(({ figures }) => figures.hotKeys)),
    history: clusterHistory(view, liveness)
  }
  return { overview, map }
}

function healthOf(
  { text, advice: _, ...figures }: Availability,
  findings: readonly Finding[],
  laggingNodes: readonly string[]
): Overview['health'] {
  if (figures.unreadable + figures.unwritable > 0) {
    return { state: 'unavailable', summary: text, ...figures }
  }
  const problem = findings.find(({ severity }) => severity === 'problem')
  if (problem?.kind === 'votes') return { state: 'unavailable', summary: problem.text, ...figures }
  if (problem !== undefined) {
    const summary =
      figures.copiesMissing > 0 || text.startsWith(problem.text)
        ? text
        : `${text}, but ${problem.text}`
    return { state: 'degraded', summary, ...figures }
  }
  if (laggingNodes.length === 0) return { state: 'healthy', summary: text, ...figures }
  const summary = `${text}, and ${namesThat(laggingNodes, 'is', 'are')} catching up`
  return { state: 'recovering', summary, ...figures }
}

function availabilityFindings({ ring, shortage }: ClusterView, availability: Availability) {
  const { unreadable, unwritable, text } = availability
  if (unreadable + unwritable === 0) return []
  const unplaced = ring.partitions - ring.owners.length
  if (unplaced > 0 && ring.memberIds.length > 0 && ring.dead.size === 0) {
    const advice = 'compare `region` of the nodes with `replication.regions`'
    const found = `${unplaced} of ${ring.partitions} partitions have no replica`
    return [finding('problem', 'availability', found, advice)]
  }
  if (shortage !== null) return [finding('problem', 'availability', shortage, 'add members')]
  return [finding('problem', 'availability', text, availability.advice)]
}

function mapOf({ members }: ClusterView, states: readonly PartitionState[]): PartitionMap {
  const nodes = mapById<PartitionMap['nodes'][number]>(
    members.map(({ id }) => ({ id, partitions: [], states: [], verifiedAt: [] }))
  )
  for (const [partition, { copies }] of states.entries()) {
    for (const { node, state, verifiedMs } of copies) {
      const lists = nodes.get(node)
      lists?.partitions.push(partition)
      lists?.states.push(state)
      lists?.verifiedAt.push(Math.floor(verifiedMs / 1000))
    }
  }
  return { partitions: states.length, nodes: [...nodes.values()] }
}

function describeNode(
  { nowMs }: ClusterView,
  liveness: Liveness,
  member: MemberView,
  verifiedAt: readonly number[]
) {
  const { id, host, http, sharedHttp, peer, zone, region, waiting, answer } = member
  const { facts, figures } = answer ?? {}
  const neverEqual =
    answer?.ledger.peers.length === 0 ? 0 : verifiedAt.filter((at) => at === 0).length
  const oldest = Math.min(...verifiedAt)
  const hintsSum = (field: 'count' | 'bytes') =>
    sumOf(figures?.hints ?? [], (hints) => hints[field])
  return {
    id,
    host,
    http,
    sharedHttp,
    peer,
    zone,
    region,
    membership: member.state,
    waiting,
    state: facts?.state ?? (liveness.isUp(id) ? 'silent' : 'down'),
    downAsSeenBy: [...liveness.downAsSeenBy(id)],
    version: facts?.release ?? null,
    epoch: facts?.epoch ?? null,
    uptimeSeconds: facts ? secondsBetween(facts.startedMs, figures?.nowMs ?? nowMs) : null,
    partitionsHeld: verifiedAt.length,
    keys: answer?.keys.live.length ? sum(answer.keys.live) : null,
    dataBytes: figures?.dataBytes || null,
    storage: figures
      ? {
          liveBytes: figures.liveBytes,
          deadBytes: figures.deadBytes,
          compactionDebtBytes: figures.compactionDebtBytes,
          writeAmplification: figures.writeAmplification
        }
      : null,
    diskFreeBytes: figures?.diskBytes ? figures.diskFreeBytes : null,
    diskBytes: figures?.diskBytes || null,
    certificateSeconds: facts?.tls.length
      ? secondsBetween(nowMs, Math.min(...facts.tls.map(({ expiresMs }) => expiresMs)))
      : null,
    memoryBytes: figures?.memoryBytes || null,
    cpu: figures ? Number(figures.cpu.toFixed(3)) : null,
    requestsPerSecond: figures ? Number(figures.requestsPerSecond.toFixed(1)) : null,
    hints: figures ? { count: hintsSum('count'), bytes: hintsSum('bytes') } : null,
    repair: facts
      ? {
          state: facts.repairState,
          reason: facts.repairReason || null,
          isPaused: facts.isPausedByOperator,
          oldestEqualSeconds:
            oldest > 0 && Number.isFinite(oldest) ? secondsBetween(oldest * 1000, nowMs) : null,
          neverEqual
        }
      : null
  }
}

function secondsBetween(fromMs: number, toMs: number): number {
  return Math.max(0, Math.floor((toMs - fromMs) / 1000))
}

/**
 * Filters each part of the overview for a client that is limited to some buckets. It hides the amounts of data, which
 * cover all buckets, and the backups and the findings about quorums, which may name any bucket.
 */
export const limitedView = {
  replicas: (replicas: Overview['replicas']) => ({ ...replicas, keys: null }),
  nodes: (nodes: Overview['nodes']) =>
    nodes.map((node) => ({
      ...node,
      keys: null,
      dataBytes: null,
      storage: null,
      diskFreeBytes: null
    })),
  findings: (findings: Overview['findings']) => findings.filter(({ kind }) => kind !== 'quorums'),
  history: (history: Overview['history']) => history.filter(({ kind }) => kind !== 'backup')
}
