import { formatChangeSteps } from '../../../core/change-steps.ts'
import { distinct } from '../../../core/lists.ts'
import {
  amount,
  isoTime,
  names,
  optionalIsoTime,
  repairName,
  showSize
} from '../../../core/wording.ts'
import type { ClusterView, HistoryEntry, RunningRepair } from '../cluster-view.ts'
import { eventOutcomes, type Overview, repairKinds } from '../schemas.ts'
import { type NodeBacklog, secondsToConverge } from './entropy.ts'
import type { Liveness } from './liveness.ts'
import { hintsByTarget } from './replicas.ts'

/**
 * Lists the repairs that run on any node. It omits the sessions of a membership change, which are shown as part of that
 * change.
 */
export function runningRepairs(
  { answered }: Liveness,
  backlogs: readonly NodeBacklog[]
): Overview['repairs'] {
  return answered.flatMap(({ id: node, repairs }) =>
    repairs
      .filter(({ kind }) => kind !== 'move')
      .map((repair) => ({
        id: repair.id === '' ? null : repair.id,
        node,
        kind: repairKinds.find((known) => known === repair.kind) ?? 'unknown',
        peers: [...repair.peers],
        startedAt: isoTime(repair.startedMs),
        partitions: { done: repair.partitionsDone, total: repair.partitionsTotal },
        progress: Math.min(1, Number(repair.progress.toFixed(3))),
        etaSeconds: timeLeftOf(repair, node, backlogs),
        differences: repair.differences,
        rowsRead: repair.rowsRead,
        rows: repair.rows,
        bytes: repair.bytes
      }))
  )
}

/** A background session may be one of many, so its time left is that of all the rows that its two nodes lack. */
function timeLeftOf(
  repair: RunningRepair,
  node: string,
  backlogs: readonly NodeBacklog[]
): number | null {
  const nodes = backlogs.filter(({ id }) => id === node || repair.peers.includes(id))
  if (repair.id === '' || nodes.some(({ isGrowing }) => isGrowing)) return secondsToConverge(nodes)
  return Number(repair.etaSeconds.toFixed(1)) || null
}

/** Lists the work that is held up, and what it is waiting for. */
export function waitsOf({ change }: ClusterView, liveness: Liveness): Overview['waits'] {
  const { answered, down, slow, hosts } = liveness
  const waits: Overview['waits'] = []
  const add = (what: string, waitsFor: string, verb = 'is') =>
    waits.push({ what, waitsFor, summary: `${what} ${verb} waiting for ${waitsFor}` })
  const hints = hintsByTarget(liveness, (id) => hosts.awaitedAs(id, liveness.isUp))
  for (const { target, count, isUp, holders } of hints) {
    const waitsFor = isUp ? `delivery to ${target}` : `${target} to come back`
    add(
      `${amount(count, 'hint')} on ${names(hosts.hostsOf(holders))}`,
      waitsFor,
      count === 1 ? 'is' : 'are'
    )
  }
  for (const { id, repairs } of answered) {
    for (const { kind, reason } of repairs) {
      if (reason === '') continue
      const what = `the ${repairName(kind)} on ${id}`
      waits.push({ what, waitsFor: reason, summary: `${what} is delayed: ${reason}` })
    }
  }
  for (const [reason, group] of Map.groupBy(change?.waitingFor ?? [], ({ reason }) => reason)) {
    const nodes = distinct(group.map(({ node, name = node }) => name)).sort()
    const waitsFor = `${names(nodes)}${nodes.length > 1 ? '. Each of these nodes' : ', which'} ${reason}`
    add('the membership change', waitsFor)
  }
  const unreported = answered.flatMap(({ facts }) => facts.unreported)
  const unsettled = answered.flatMap(({ id, facts }) => (facts.votes?.unsettled ? id : []))
  // The healthy replicas cannot settle a partition without the slow one, so they are not named for it.
  const delaying = unsettled.length > 0 ? [...slow.keys()] : []
  const awaited = distinct([...down, ...unreported, ...delaying]).sort()
  const collection = 'the garbage collection of new tombstones'
  if (change !== null) add(collection, 'the membership change to finish')
  else if (awaited.length > 0) add(collection, liveness.names(awaited))
  else if (unsettled.length > 0)
    add(collection, `${liveness.names(unsettled)} to catch up on consistent keys`)
  return waits
}

/**
 * Returns the history, the latest entry first. Membership changes come from the cluster metadata, and the other entries
 * from the gossiped table.
 */
export function clusterHistory(view: ClusterView, { isUp }: Liveness): Overview['history'] {
  const changes = view.pastChanges.map(
    ({ layout, outcome, finishedMs }): Overview['history'][number] => ({
      kind: 'members',
      node: null,
      subject: formatChangeSteps(layout.steps),
      outcome: outcome === 'completed' ? 'done' : outcome,
      detail:
        finishedMs === null
          ? ''
          : `${amount(layout.rowsMoved, 'row')} moved (${showSize(layout.bytesMoved)})`,
      startedAt: isoTime(layout.startedMs),
      finishedAt: optionalIsoTime(finishedMs)
    })
  )
  // The entry of a backup target repeats its latest backup.
  const events = view.history.filter(({ kind }) => kind !== 'backupTarget')
  const others = events.map((event): Overview['history'][number] => {
    const { kind, node, subject, startedMs, finishedMs } = event
    const outcome = eventOutcomes.find((known) => known === event.outcome) ?? 'unknown'
    return {
      kind: kind === 'backup' || kind === 'alarm' ? kind : 'repair',
      node,
      subject,
      outcome: outcome === 'running' && !isUp(node) ? 'interrupted' : outcome,
      detail: detailOf(event),
      startedAt: isoTime(startedMs),
      finishedAt: optionalIsoTime(finishedMs)
    }
  })
  return [...changes, ...others].sort((a, b) => Date.parse(b.startedAt) - Date.parse(a.startedAt))
}

/**
 * Adds to an alarm about the silence of other nodes whose view it is, because the cause may have been a link or the observer.
 * That is not stored, so that the entries of earlier releases get it too.
 */
function detailOf({ kind, node, subject, detail }: HistoryEntry): string {
  const isView = kind === 'alarm' && /\b(is|are) down\b|\bunanswered\b/.test(`${subject} ${detail}`)
  return isView ? `${detail && `${detail}, `}as seen by ${node}` : detail
}
