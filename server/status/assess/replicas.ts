import { distinct, idsOf, mapById, splitBy, sumOf } from '../../../core/lists.ts'
import { compareByKey } from '../../../core/order.ts'
import { amount, isoTime, names, roughDuration } from '../../../core/wording.ts'
import { foundByDryRun } from '../../../repair/anti-entropy/session-outcome.ts'
import type { ClusterView } from '../cluster-view.ts'
import type { CopyState, Finding, Overview, PartitionMap } from '../schemas.ts'
import type { PartitionState } from './copies.ts'
import { finding } from './finding.ts'
import type { Liveness } from './liveness.ts'

/** Verification and hints are overdue after this many repair intervals, as in the alert AnnealRepairAge. */
const overdueIntervals = 20
const lacking: readonly CopyState[] = ['differs', 'repairing', 'copied']

/** Says whether the replicas are equal and, if not, why. `laggingNodes` are the running nodes that are known to lack writes. */
export function assessReplicas(
  view: ClusterView,
  liveness: Liveness,
  states: readonly PartitionState[]
) {
  const differences = differencesOf(view, states, lacking)
  const hints = hintsByTarget(liveness).filter(({ target }) => liveness.member(target))
  const hinted = hints.map(({ target }) => target)
  const awaited = distinct(hinted.map((id) => liveness.hosts.awaitedAs(id, liveness.isUp)))
  const writes = sumOf(hints, ({ count }) => count)
  const unverified = states.filter(({ verifiedMs }) => verifiedMs === 0).length
  const oldestMs = Math.min(...states.map(({ verifiedMs }) => verifiedMs))
  const of = (partitions: number) => `${partitions} of ${amount(states.length, 'partition')}`
  const copied =
    differences.partitions - differencesOf(view, states, ['differs', 'repairing']).partitions
  const confirming =
    copied === 0
      ? ''
      : ` (${copied} of them ${copied === 1 ? 'has' : 'have'} been copied, but not verified yet)`
  const known = [
    differences.partitions > 0 &&
      `${liveness.namesThat(differences.nodes, 'differs', 'differ')} from the other replicas in ${of(differences.partitions)}${confirming}`,
    hinted.length > 0 &&
      `${amount(writes, 'hint')} ${writes === 1 ? 'is' : 'are'} waiting for ${names(awaited)}`
  ].filter((text) => text !== false)
  const among = liveness.down.length > 0 ? ' among the running replicas' : ''
  const rest =
    unverified > 0
      ? `, but ${of(unverified)} ${unverified === 1 ? 'is' : 'are'} not verified yet`
      : ''
  // The comparisons cover only the running replicas, and none of the writes that wait as hints.
  const isComplete =
    known.length === 0 &&
    states.every(({ copies }) => copies.every(({ state }) => state !== 'down'))
  const isVerified = isComplete && oldestMs > 0 && Number.isFinite(oldestMs)
  const replicas: Overview['replicas'] = {
    summary: known.join(', and ') || `no difference is known${among}${rest}`,
    partitions: states.length,
    differing: differences.partitions,
    unverified,
    verifiedAt: isVerified ? isoTime(oldestMs) : null,
    keys: sumOf(states, ({ liveKeys }) => liveKeys)
  }
  const findings = [
    ...unrepaired(view, liveness, states),
    ...overdue(view, liveness, replicas, oldestMs),
    ...pausedRepair(liveness),
    ...overdueHints(liveness)
  ]
  const laggingNodes = distinct([...differences.nodes, ...hinted.filter(liveness.isUp)]).sort()
  return { replicas, findings, laggingNodes }
}

/** Returns a function that tells whether a copy is known to lack rows. */
export function lackingIn(map: PartitionMap) {
  const byId = mapById(map.nodes)
  return (id: string, partition: number): boolean => {
    const node = byId.get(id)
    return lacking.includes(node?.states[node.partitions.indexOf(partition)] ?? 'unverified')
  }
}

/** Adds up the hints of all nodes by target. */
export function hintsByTarget({ answered, isUp }: Liveness, nameOf = (id: string) => id) {
  const all = answered.flatMap(({ id, figures }) =>
    figures.hints.map((hints) => ({ ...hints, holder: id }))
  )
  const targets = [...Map.groupBy(all, ({ target }) => nameOf(target))].sort(compareByKey)
  return targets.map(([target, group]) => ({
    target,
    count: sumOf(group, ({ count }) => count),
    isUp: group.some((hints) => isUp(hints.target)),
    holders: group.map(({ holder }) => holder)
  }))
}

/**
 * Finds the nodes and counts the partitions whose copies are in a wanted state. A replica that is being filled does not
 * count, because it serves nothing yet.
 */
function differencesOf(
  { ring }: ClusterView,
  states: readonly PartitionState[],
  wanted: readonly CopyState[]
) {
  const found = states.map(({ copies }, partition) => {
    const isBeingFilled = ring.pending(partition).length > 0
    return copies.filter(
      ({ state }) => wanted.includes(state) && !(isBeingFilled && state !== 'differs')
    )
  })
  const nodes = distinct(found.flat().map(({ node }) => node)).sort()
  return { nodes, partitions: found.filter(({ length }) => length > 0).length }
}

function unrepaired(view: ClusterView, liveness: Liveness, states: readonly PartitionState[]) {
  const { answered, hosts } = liveness
  const behind = answered.filter(({ facts }) => facts.behind.length > 0)
  const found = splitBy(behind, ({ host }) => host).map((group) => {
    const shown = hosts.shorten(idsOf(group))
    const partitions = amount(
      sumOf(group, ({ facts }) => facts.behind.length),
      'partition'
    )
    const text = `${names(shown)} cannot serve reads of ${partitions} until ${shown.length === 1 ? 'it has' : 'they have'} caught up`
    const advice = `do not stop another ${hosts.isShared ? 'host' : 'node'} meanwhile`
    return finding('problem', 'differences', text, advice)
  })
  const { nodes, partitions } = differencesOf(view, states, ['differs'])
  if (partitions === 0) return found
  const reasons = answered.flatMap(({ ledger }) => ledger.peers.map(({ reason }) => reason))
  const reason = reasons.find((each) => each !== '' && each !== foundByDryRun)
  const text = `${liveness.namesThat(nodes, 'differs', 'differ')} from the other replicas in ${amount(partitions, 'partition')} that no repair is working on${reason ? ` (${reason})` : ''}`
  return [...found, finding('problem', 'differences', text, 'run `anneal repair --all`')]
}

function overdueMsOf({ answered }: Liveness): number {
  return overdueIntervals * Math.max(0, ...answered.map(({ facts }) => facts.repairIntervalMs))
}

/**
 * Warns if a verification is overdue. After a start or a membership change, the nodes first get time to verify their
 * partitions.
 */
function overdue(
  { nowMs, hasAskedAll, pastChanges }: ClusterView,
  liveness: Liveness,
  { unverified }: Overview['replicas'],
  oldestMs: number
): Finding[] {
  const { answered, members, isUp } = liveness
  const isKnown = members.every(({ id, answer }) => !isUp(id) || answer !== null)
  if (!hasAskedAll || !isKnown) return []
  const changedMs = pastChanges.map(({ finishedMs }) => finishedMs ?? nowMs)
  const sinceMs = Math.max(...changedMs, ...answered.map(({ facts }) => facts.startedMs))
  const isPaused = answered.every(({ facts }) => facts.repairState === 'paused')
  const ageMs = nowMs - (unverified > 0 ? sinceMs : oldestMs)
  if (ageMs <= overdueMsOf(liveness) && !(unverified > 0 && isPaused)) return []
  const text =
    unverified > 0
      ? `${amount(unverified, 'partition')} ${unverified === 1 ? 'was' : 'were'} never verified`
      : `a partition was last verified ${roughDuration(ageMs / 1000)} ago`
  const advice =
    'run `anneal repair --all` to compare the replicas now. `anneal repair status` shows why background repair has not compared them'
  return [finding('warning', 'verification', text, advice)]
}

function pausedRepair(liveness: Liveness): Finding[] {
  const held = liveness.answered.filter(({ facts }) => facts.repairState === 'paused')
  return [...Map.groupBy(held, ({ facts }) => facts.repairReason)].map(([reason, group]) => {
    const ids = liveness.names(idsOf(group))
    const advice = group.some(({ facts }) => facts.isPausedByOperator)
      ? 'run `anneal repair resume --all`'
      : reason.includes('repair.enabled')
        ? 'set `repair.enabled` to true, or run `anneal repair --all` regularly'
        : 'repair pauses while the requests of clients are slow. Find out why they are slow'
    return finding(
      'warning',
      'repair',
      `no background repair runs on ${ids}: ${reason.replace(/^background repair is |^paused: /, '')}`,
      advice
    )
  })
}

/** Warns of old hints whose target is up. Old hints are normal if their holder cannot reach the target. */
function overdueHints(liveness: Liveness): Finding[] {
  const limitSeconds = overdueMsOf(liveness) / 1000
  const advice =
    'call `POST /admin/hints/flush` on the node that keeps the hints, to send them again now. The log of the receiving node shows why it refuses them'
  const { answered, hosts, isUp } = liveness
  const old = answered.flatMap(({ id, figures, facts }) =>
    figures.hints
      .filter(
        ({ target, oldestSeconds }) =>
          oldestSeconds > limitSeconds && isUp(target) && !facts.down.includes(target)
      )
      .map(({ target, count }) => ({
        holder: hosts.hostOf(id),
        target: hosts.hostOf(target),
        count
      }))
  )
  return splitBy(old, ({ holder, target }) => `${holder} ${target}`).map((group) => {
    const hints = amount(
      sumOf(group, ({ count }) => count),
      'old hint'
    )
    const text = `${group[0]?.holder} keeps ${hints} for ${group[0]?.target}, although ${group[0]?.target} is up`
    return finding('warning', 'hints', text, advice)
  })
}
