import { distinct, findById, idsOf, mapById, sum, sumOf } from '../../core/lists.ts'
import { namesThat } from '../../core/wording.ts'
import { type Ring, targetOf } from '../../ring/ring.ts'
import { type Grant, hasBucket } from '../cluster/access/permissions.ts'
import { describeSlowness } from '../health/slowness.ts'
import { clusterHistory, runningRepairs, waitsOf } from './assess/activity.ts'
import { type Availability, assessAvailability } from './assess/availability.ts'
import { assessCopies, type PartitionState } from './assess/copies.ts'
import { differingSettings } from './assess/differing-settings.ts'
import { backlogsOf, behindOf, divergenceFindings, entropyOf } from './assess/entropy.ts'
import { fillFindings } from './assess/fills.ts'
import { finding } from './assess/finding.ts'
import { keyFindings, withKeysAsCause } from './assess/key-findings.ts'
import { Liveness } from './assess/liveness.ts'
import { nodeFindings } from './assess/node-findings.ts'
import { assessReplicas } from './assess/replicas.ts'
import { securityFindings } from './assess/security-findings.ts'
import { slowFindings } from './assess/slow-findings.ts'
import { assessTolerance } from './assess/tolerance.ts'
import { assessVotes } from './assess/votes.ts'
import type {
  ClusterView,
  MemberStatus,
  MemberView,
  NodeFacts,
  NodeFigures
} from './cluster-view.ts'
import { mergeHotKeys } from './collect/hot-keys.ts'
import {
  backgroundRepairStates,
  type Finding,
  nodeStates,
  type Overview,
  type PartitionMap
} from './schemas.ts'

export interface ClusterDescription {
  readonly overview: Overview
  readonly map: PartitionMap
}

type NodeDescription = Overview['nodes'][number]

const severities: readonly Finding['severity'][] = ['problem', 'warning', 'info']

/**
 * Describes the cluster. `/admin/status`, `anneal status`, `anneal doctor`, the dashboard and the `anneal_cluster`
 * metrics all show this result, so they cannot disagree.
 */
export function describeCluster(view: ClusterView): ClusterDescription {
  const liveness = new Liveness(view)
  const availability = assessAvailability(view, liveness)
  const states = assessCopies(view, liveness)
  const assessed = assessReplicas(view, liveness, states)
  const votes = assessVotes(view, liveness)
  const backlogs = backlogsOf(view, liveness, states)
  const reports = liveness.answered.map(({ figures }) => figures)
  const hotKeys = mergeHotKeys(reports)
  const findings = [
    ...[...availabilityFindings(view, availability), ...votes.findings].map((outage) =>
      withOwnIsolation(outage, liveness)
    ),
    // A slow member comes before the findings that it may have caused.
    ...withKeysAsCause(slowFindings(liveness), hotKeys),
    ...keyFindings(reports, hotKeys),
    ...nodeFindings(view, liveness),
    ...differingSettings(liveness),
    ...securityFindings(liveness, view.nowMs),
    ...divergenceFindings(backlogs, liveness),
    ...assessed.findings,
    ...fillFindings(view, liveness, states, backlogs),
    ...view.dangers
  ].sort((a, b) => severities.indexOf(a.severity) - severities.indexOf(b.severity))
  // The cluster is not healthy while a member is catching up, because a fault of another node would then do harm.
  const impaired = liveness.answered.filter(isImpaired)
  // A layout with a dead member counts until its change ends, even if the new members have all their data.
  const newcomers = view.ring.dead.size > 0 ? newReplicasOf(view.ring) : []
  const catchingUp = distinct([...assessed.laggingNodes, ...idsOf(impaired), ...newcomers]).sort()
  const map = mapOf(view, states)
  const overview: Overview = {
    health: healthOf(availability, votes.unavailable, findings, liveness.hosts.hostsOf(catchingUp)),
    replicas: assessed.replicas,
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
      behind: behindOf(findById(backlogs, member.id), liveness.isUp(member.id))
    })),
    // These keys come from all buckets, so a route must filter them with `visibleHotKeys`.
    hotKeys,
    history: clusterHistory(view, liveness)
  }
  return { overview, map }
}

/** Lists the members that the newest layout gives a partition which they lack in the oldest. */
function newReplicasOf(ring: Ring): string[] {
  const before = ring.inForce[0]?.replicas ?? []
  return targetOf(ring).replicas.flatMap((ids, i) => ids.filter((id) => !before[i]?.includes(id)))
}

/** Whether a member has unrepaired damage, does not vote on some consistent keys, or is still counting its rows. */
function isImpaired({ facts, keys }: MemberStatus): boolean {
  const abstentions = facts.votes?.abstentions ?? []
  return facts.unrepaired > 0 || abstentions.length > 0 || keys.counts.length === 0
}

function healthOf(
  { text, unreadable, unwritable, copiesMissing, waits }: Availability,
  withoutVotes: number,
  findings: readonly Finding[],
  catchingUp: readonly string[]
): Overview['health'] {
  const health = (state: Overview['health']['state'], summary: string): Overview['health'] => ({
    state,
    summary,
    unreadable: Math.max(unreadable, withoutVotes),
    unwritable: Math.max(unwritable, withoutVotes),
    copiesMissing
  })
  if (unreadable + unwritable > 0) return health('unavailable', text)
  const problem = findings.find(({ severity }) => severity === 'problem')
  if (problem?.kind === 'votes') return health('unavailable', problem.text)
  if (problem !== undefined) {
    if (waits) return health('degraded', `${text}, because ${problem.text}`)
    const isExplained = copiesMissing > 0 || text.startsWith(problem.text)
    return health('degraded', isExplained ? text : `${text}, but ${problem.text}`)
  }
  if (catchingUp.length === 0) return health('healthy', text)
  return health('recovering', `${text}, and ${namesThat(catchingUp, 'is', 'are')} catching up`)
}

function availabilityFindings(
  { ring, shortage }: ClusterView,
  availability: Availability
): Finding[] {
  const { unreadable, unwritable, waits, text } = availability
  if (unreadable + unwritable === 0) return waits ? [finding('warning', 'availability', text)] : []
  const unplaced = ring.partitions - ring.owners.length
  if (unplaced > 0 && ring.memberIds.length > 0 && ring.dead.size === 0) {
    const advice = 'compare `region` of the nodes with `replication.regions`'
    const found = `${unplaced} of ${ring.partitions} partitions have no replica`
    return [finding('problem', 'availability', found, advice)]
  }
  if (shortage !== null) return [finding('problem', 'availability', shortage, 'add members')]
  return [finding('problem', 'availability', text, availability.advice)]
}

/** Nodes that miss most members cannot tell an outage from being cut off, and their advice must not lead to a needless recovery. */
function withOwnIsolation(outage: Finding, liveness: Liveness): Finding {
  const { members, down, answered } = liveness
  if (outage.severity !== 'problem' || 2 * down.length <= members.length) return outage
  const self = liveness.namesThat(idsOf(answered), 'is', 'are')
  const doubt = `If the other members are running, only ${self} cut off: ask one of them, and repair the network`
  return { ...outage, advice: `${outage.advice}. ${doubt}` }
}

/** Lists the copies of each member, in the order of the members. */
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

/** Describes one member. `verifiedAt` is the member's list in the `PartitionMap`. */
function describeNode(
  { nowMs, ring }: ClusterView,
  liveness: Liveness,
  member: MemberView,
  verifiedAt: readonly number[]
): Omit<NodeDescription, 'behind'> {
  const { id, answer } = member
  const facts = answer?.facts
  const figures = answer?.figures
  const diskBytes = ifMeasured(figures?.diskBytes)
  const liveKeys = answer?.keys.live ?? []
  const slowness = liveness.slow.get(id)
  return {
    id,
    host: member.host,
    http: member.http,
    sharedHttp: member.sharedHttp,
    peer: member.peer,
    zone: member.zone,
    region: member.region,
    membership: member.state,
    waiting: member.waiting,
    state: stateOf(member, liveness),
    aboutToStop: facts?.isAboutToStop ?? false,
    downAsSeenBy: [...liveness.downAsSeenBy(id)],
    slowness: slowness ? describeSlowness(slowness) : null,
    version: facts?.release ?? null,
    epoch: facts?.epoch ?? null,
    uptimeSeconds: answer ? secondsBetween(answer.facts.startedMs, answer.figures.nowMs) : null,
    partitionsOwned: ring.owners.filter((owner) => owner === id).length,
    partitionsHeld: verifiedAt.length,
    keys: liveKeys.length > 0 ? sum(liveKeys) : null,
    dataBytes: ifMeasured(figures?.dataBytes),
    storage: figures ? storageOf(figures) : null,
    diskFreeBytes: figures && diskBytes !== null ? figures.diskFreeBytes : null,
    diskBytes,
    certificateSeconds: facts ? certificateSecondsOf(facts, nowMs) : null,
    memoryBytes: ifMeasured(figures?.memoryBytes),
    cpu: figures ? Number(figures.cpu.toFixed(3)) : null,
    requestsPerSecond: figures ? Number(figures.requestsPerSecond.toFixed(1)) : null,
    syncMs: figures?.speed?.syncMs ?? null,
    roundTripMs: figures?.speed?.linkMs ?? null,
    p99Ms: ifMeasured(figures?.speed?.p99Ms),
    hints: figures ? hintsOf(figures) : null,
    healing: figures?.healing ?? null,
    repair: answer ? backgroundRepairOf(answer, verifiedAt, nowMs) : null
  }
}

/** A node that is up counts as silent unless it has reported a state that this release knows. */
function stateOf({ id, answer }: MemberView, liveness: Liveness): NodeDescription['state'] {
  const reported = nodeStates.find((state) => state === answer?.facts.state)
  return reported ?? (liveness.isUp(id) ? 'silent' : 'down')
}

/** Returns null for a figure that was not measured, which a peer message gives as 0. */
function ifMeasured(figure: number | undefined): number | null {
  return figure === undefined || figure === 0 ? null : figure
}

function storageOf(figures: NodeFigures): NodeDescription['storage'] {
  const { liveBytes, deadBytes, compactionDebtBytes, writeAmplification } = figures
  const { fileLiveBytes = 0, fileDeadBytes = 0, valueCacheHits = 0, valueCacheMisses = 0 } = figures
  return {
    liveBytes,
    deadBytes,
    compactionDebtBytes,
    writeAmplification,
    fileLiveBytes,
    fileDeadBytes,
    valueCacheHits,
    valueCacheMisses
  }
}

function hintsOf({ hints }: NodeFigures): NodeDescription['hints'] {
  return { count: sumOf(hints, ({ count }) => count), bytes: sumOf(hints, ({ bytes }) => bytes) }
}

function certificateSecondsOf({ tls }: NodeFacts, nowMs: number): number | null {
  if (tls.length === 0) return null
  return secondsBetween(nowMs, Math.min(...tls.map(({ expiresMs }) => expiresMs)))
}

/** Returns null if the node has reported a state that this release does not know. */
function backgroundRepairOf(
  { facts, ledger }: MemberStatus,
  verifiedAt: readonly number[],
  nowMs: number
): NodeDescription['repair'] {
  const state = backgroundRepairStates.find((known) => known === facts.repairState)
  if (state === undefined) return null
  const unverified = verifiedAt.filter((seconds) => seconds === 0).length
  const isAllVerified = verifiedAt.length > 0 && unverified === 0
  return {
    state,
    reason: facts.repairReason === '' ? null : facts.repairReason,
    isPaused: facts.isPausedByOperator,
    oldestEqualSeconds: isAllVerified
      ? secondsBetween(Math.min(...verifiedAt) * 1000, nowMs)
      : null,
    // A node that shares no partition with a peer has nothing to verify.
    neverEqual: ledger.peers.length === 0 ? 0 : unverified
  }
}

function secondsBetween(fromMs: number, toMs: number): number {
  return Math.max(0, Math.floor((toMs - fromMs) / 1000))
}

/**
 * Filters each part of the overview for a client that is limited to some buckets. It hides the amounts of data, which
 * cover all buckets, and the backups and the findings about quorums and quotas, which may name any bucket. Of the
 * findings about keys, it keeps those of the client's buckets.
 */
export const limitedView = {
  replicas: (replicas: Overview['replicas']): Overview['replicas'] => ({ ...replicas, keys: null }),
  nodes: (nodes: Overview['nodes']): Overview['nodes'] =>
    nodes.map((node) => ({
      ...node,
      keys: null,
      dataBytes: null,
      storage: null,
      diskFreeBytes: null
    })),
  findings: (findings: Overview['findings'], grant: Grant): Overview['findings'] =>
    findings
      .filter(({ kind }) => kind !== 'quorums' && kind !== 'quotas')
      .filter(({ bucket }) => bucket === undefined || hasBucket(grant, bucket)),
  history: (history: Overview['history']): Overview['history'] =>
    history.filter(({ kind }) => kind !== 'backup')
}
