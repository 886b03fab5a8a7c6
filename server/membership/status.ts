import { ascending } from '../../core/order.ts'
import type { ReportOf } from '../../core/report-of.ts'
import { adviceIfDown, isoTime, optionalIsoTime } from '../../core/wording.ts'
import { hasReached, type Layout } from '../../ring/layout.ts'
import { pastChangesOf } from '../../ring/membership/history.ts'
import { replicaCount } from '../../ring/replication.ts'
import { isMoving, targetOf } from '../../ring/ring.ts'
import { twinsOf } from '../../ring/twins.ts'
import { isPresent } from '../cluster/cluster-state.ts'
import { describeSlowness } from '../health/slowness.ts'
import { hostNamesOf, type MembershipParts } from './membership-parts.ts'
import type { Survey } from './phase-conditions.ts'
import type { membershipSchema } from './schemas.ts'
import { estimateChange, longFillSeconds } from './time-left.ts'

const work = {
  filling: 'is receiving its data',
  joint: 'is catching up with the old replicas',
  handover: 'is handing over its rows'
}

type StatusParts = Pick<MembershipParts, 'cluster' | 'peers' | 'health'>

export type MembershipReport = ReportOf<typeof membershipSchema>
/** The members and the staged steps. */
export type MembersOverview = Omit<MembershipReport, 'change' | 'history'>
type RunningChange = NonNullable<MembershipReport['change']>

/** Describes the members and the staged steps, as this node knows them. */
export function describeMembers(parts: StatusParts): MembersOverview {
  const { cluster, peers } = parts
  const { ring, metadata } = cluster
  const target = targetOf(ring)
  const copies = target.replicas.flat()
  const shares = Map.groupBy(copies, (id) => id)
  const members = cluster.members.filter(isPresent).map((member) => {
    const { id, host, state, zone, region, weight } = member
    const share = copies.length === 0 ? 0 : (shares.get(id)?.length ?? 0) / copies.length
    const up = peers.isRunning(id)
    return { id, host, state, waiting: cluster.isWaiting(id), up, zone, region, weight, share }
  })
  return {
    layout: cluster.newestLayout?.number ?? 0,
    state: ring.phase === 'handover' ? 'settled' : ring.phase,
    replicas: replicaCount(target.replication),
    regions: Object.fromEntries(target.replication),
    members,
    staged: metadata.staged.steps
  }
}

/** Describes the members and their changes. `survey` is null if no change is running. */
export function describeMembership(parts: StatusParts, survey: Survey | null): MembershipReport {
  const { metadata, newestLayout: newest } = parts.cluster
  return {
    ...describeMembers(parts),
    change: newest && survey ? describeChange(parts, newest, survey) : null,
    history: pastChangesOf(metadata.layouts).map(({ layout, outcome, finishedMs }) => ({
      layout: layout.number,
      changes: layout.steps,
      started: isoTime(layout.startedMs),
      finished: optionalIsoTime(finishedMs),
      rowsMoved: layout.rowsMoved,
      bytesMoved: layout.bytesMoved,
      outcome
    }))
  }
}

function describeChange(parts: StatusParts, layout: Layout, survey: Survey): RunningChange | null {
  const { ring, metadata } = parts.cluster
  const { phase } = ring
  if (phase === 'settled') return null
  const waiting = new Set([...survey.holdups.values()].flat())
  // Once a layout is complete, the ring no longer shows where the partitions came from.
  const before = metadata.layouts.slice(0, -1).findLast((one) => hasReached(one, 'complete'))
  const moving = before ? { ...ring, inForce: [before, ...ring.inForce] } : ring
  const total = layout.replicas.filter((_, i) => waiting.has(i) || isMoving(moving, i)).length
  const { moved } = survey
  const estimate = estimateChange(ring, phase, survey, { total, waiting: waiting.size })
  const isLong = (estimate.etaSeconds ?? 0) >= longFillSeconds && phase === 'filling'
  const mayClone = isLong && layout.steps.every(({ action }) => action === 'replace')
  return {
    changes: layout.steps,
    started: isoTime(layout.startedMs),
    phase,
    partitions: { done: total - waiting.size, total, waiting: [...waiting].sort(ascending) },
    rowsMoved: Math.max(moved.rowsMoved, layout.rowsMoved),
    bytesMoved: Math.max(moved.bytesMoved, layout.bytesMoved),
    ...estimate,
    waitingFor: waitsOf(parts, survey, work[phase], mayClone)
  }
}

function waitsOf(
  parts: StatusParts,
  { holdups, answers }: Survey,
  doing: string,
  mayClone: boolean
): RunningChange['waitingFor'] {
  const hosts = hostNamesOf(parts)
  const { isOperational, hangs } = parts.health
  const { ring } = parts.cluster
  return [...holdups].map(([node, partitions]) => {
    const name = hosts.awaitedAs(node, isOperational)
    const answer = answers.get(node)
    const removal = `run \`anneal node remove ${name}\` if that id will never return`
    const outage = hangs(node) ? 'has a disk that hangs: repair it' : `is down: ${adviceIfDown}`
    const silence = isOperational(node) ? 'has not answered yet' : `${outage}; or ${removal}`
    const activity = answer?.reason ? `${doing}; ${answer.reason}` : doing
    const slowness = isOperational(node) ? parts.health.slownessOf(node) : null
    const cause = slowness === null ? '' : `; it is slow: ${describeSlowness(slowness)}`
    const hasTwin = mayClone && twinsOf(ring, node).length > 0
    const clone = hasTwin ? '; `anneal status` says whether to use `anneal clone` instead' : ''
    const reason = (answer === undefined ? silence : activity + clone) + cause
    return { node, ...(name !== node && { name }), partitions: partitions.length, reason }
  })
}
