import { ascending } from '../../core/order.ts'
import { isoTime, optionalIsoTime } from '../../core/wording.ts'
import { hasReached, type Layout } from '../../ring/layout.ts'
import { pastChangesOf } from '../../ring/membership/history.ts'
import { replicaCount } from '../../ring/replication.ts'
import { isMoving, targetOf } from '../../ring/ring.ts'
import { isPresent } from '../cluster/cluster-state.ts'
import { hostNamesOf, type MembershipParts } from './membership-parts.ts'
import type { Survey } from './phase-conditions.ts'
import { estimateChange } from './time-left.ts'

const work = {
  filling: 'is receiving its data',
  joint: 'is catching up with the old replicas',
  handover: 'is handing over its rows'
}

/** Describes the members and their changes. `membershipSchema` describes the fields. */
export function describeMembership(parts: MembershipParts, survey: Survey | null) {
  const { cluster, peers } = parts
  const { ring, metadata } = cluster
  const target = targetOf(ring)
  const copies = target.replicas.flat()
  const shares = Map.groupBy(copies, (id) => id)
  const members = cluster.members.filter(isPresent).map((member) => {
    const { id, host, state, zone, region, weight } = member
    const share = (shares.get(id)?.length ?? 0) / (copies.length || 1)
    const up = peers.isRunning(id)
    return { id, host, state, waiting: cluster.isWaiting(id), up, zone, region, weight, share }
  })
  const newest = cluster.newestLayout
  return {
    layout: newest?.number ?? 0,
    state: ring.phase === 'handover' ? 'settled' : ring.phase,
    replicas: replicaCount(target.replication),
    regions: Object.fromEntries(target.replication),
    members,
    staged: metadata.staged.steps,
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

function describeChange(parts: MembershipParts, layout: Layout, survey: Survey) {
  const { ring, metadata } = parts.cluster
  const { phase } = ring
  if (phase === 'settled') return null
  const waiting = new Set([...survey.holdups.values()].flat())
  // Once a layout is complete, the ring no longer shows where the partitions came from.
  const before = metadata.layouts.slice(0, -1).findLast((one) => hasReached(one, 'complete'))
  const moving = before ? { ...ring, inForce: [before, ...ring.inForce] } : ring
  const total = layout.replicas.filter((_, i) => waiting.has(i) || isMoving(moving, i)).length
  const { moved } = survey
  return {
    changes: layout.steps,
    started: isoTime(layout.startedMs),
    phase,
    partitions: { done: total - waiting.size, total, waiting: [...waiting].sort(ascending) },
    rowsMoved: Math.max(moved.rowsMoved, layout.rowsMoved),
    bytesMoved: Math.max(moved.bytesMoved, layout.bytesMoved),
    ...estimateChange(ring, phase, survey, { total, waiting: waiting.size }),
    waitingFor: waitsOf(parts, survey, work[phase])
  }
}

function waitsOf(parts: MembershipParts, { holdups, answers }: Survey, doing: string) {
  const hosts = hostNamesOf(parts)
  const { isRunning } = parts.peers
  return [...holdups].map(([node, partitions]) => {
    const name = hosts.awaitedAs(node, isRunning)
    const answer = answers.get(node)
    const silence = isRunning(node)
      ? 'has not answered yet'
      : `is down: start it, or run \`anneal node remove ${name}\` if that id will never return`
    const reason = answer ? doing + (answer.reason && `; ${answer.reason}`) : silence
    return { node, ...(name !== node && { name }), partitions: partitions.length, reason }
  })
}
