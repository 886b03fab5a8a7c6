import { assert } from '../../../core/assert.ts'
import { distinct, idsOf, mapById, splitBy, sumOf } from '../../../core/lists.ts'
import { compareByKey } from '../../../core/order.ts'
import { amount, isoTime, names, roughDuration } from '../../../core/wording.ts'
import { foundByDryRun } from '../../../repair/anti-entropy/session-outcome.ts'
import type { ClusterView } from '../cluster-view.ts'
import type { CopyState, Finding, Overview, PartitionMap } from '../schemas.ts'
import { neverMs, type PartitionState } from './copies.ts'
import { finding } from './finding.ts'
import type { AnsweredMember, Liveness } from './liveness.ts'
import { reportedDifferenceReasons } from './reported.ts'

/** Verification and hints are overdue after this many repair intervals, as in the alert AnnealRepairAge. */
const overdueIntervals = 20
/** The states of a copy that is known to lack rows. */
export const lackingStates: readonly CopyState[] = ['differs', 'repairing', 'copied']

interface ReplicaAssessment {
  readonly replicas: Overview['replicas']
  readonly findings: readonly Finding[]
  /** The running nodes that are known to lack writes. */
  readonly laggingNodes: readonly string[]
}

/** The nodes whose copies differ, and the number of partitions in which they do. */
interface Differences {
  readonly nodes: readonly string[]
  readonly partitions: number
}

/** The hints that all nodes together keep for one target. */
interface WaitingHints {
  readonly target: string
  readonly count: number
  /** Whether the target is up. */
  readonly isUp: boolean
  readonly holders: readonly string[]
}

/** Says whether the replicas are equal and, if not, why. */
export function assessReplicas(
  view: ClusterView,
  liveness: Liveness,
  states: readonly PartitionState[]
): ReplicaAssessment {
  const differences = differencesOf(view, states, lackingStates)
  const hints = hintsByTarget(liveness).filter(
    ({ target }) => liveness.member(target) !== undefined
  )
  const unverified = states.filter(({ verifiedMs }) => verifiedMs === neverMs).length
  const oldestMs = Math.min(...states.map(({ verifiedMs }) => verifiedMs))
  const known: string[] = []
  if (differences.partitions > 0)
    known.push(describeDifferences(view, liveness, states, differences))
  if (hints.length > 0) known.push(describeHints(liveness, hints))
  // The comparisons cover only the running replicas, and none of the writes that wait as hints.
  const isAllUp = states.every(({ copies }) => copies.every(({ state }) => state !== 'down'))
  const wasCompared = unverified === 0 && Number.isFinite(oldestMs)
  const isVerified = known.length === 0 && isAllUp && wasCompared
  const isCounted = states.every(({ liveKeys }) => liveKeys !== null)
  const replicas: Overview['replicas'] = {
    summary:
      known.length > 0
        ? known.join(', and ')
        : describeAgreement(liveness, unverified, states.length),
    partitions: states.length,
    differing: differences.partitions,
    unverified,
    verifiedAt: isVerified ? isoTime(oldestMs) : null,
    keys: isCounted ? sumOf(states, ({ liveKeys }) => liveKeys ?? 0) : null
  }
  const findings = [
    ...behindFindings(liveness),
    ...unrepairedFindings(view, liveness, states),
    ...overdueVerification(view, liveness, unverified, oldestMs),
    ...pausedRepair(liveness),
    ...overdueHints(liveness)
  ]
  const runningTargets = hints.filter(({ isUp }) => isUp).map(({ target }) => target)
  const laggingNodes = distinct([...differences.nodes, ...runningTargets]).sort()
  return { replicas, findings, laggingNodes }
}

function describeDifferences(
  view: ClusterView,
  liveness: Liveness,
  states: readonly PartitionState[],
  { nodes, partitions }: Differences
): string {
  const subject = liveness.namesThat(nodes, 'differs', 'differ')
  const text = `${subject} from the other replicas in ${partitions} of ${amount(states.length, 'partition')}`
  const copied = partitions - differencesOf(view, states, ['differs', 'repairing']).partitions
  if (copied === 0) return text
  return `${text} (${copied} of them ${copied === 1 ? 'has' : 'have'} been copied, but not verified yet)`
}

function describeHints({ hosts, isUp }: Liveness, hints: readonly WaitingHints[]): string {
  const total = sumOf(hints, ({ count }) => count)
  const awaited = distinct(hints.map(({ target }) => hosts.awaitedAs(target, isUp)))
  return `${amount(total, 'hint')} ${total === 1 ? 'is' : 'are'} waiting for ${names(awaited)}`
}

function describeAgreement({ down }: Liveness, unverified: number, partitions: number): string {
  const text = `no ${down.length > 0 ? 'running ' : ''}replica is known to be out of sync`
  if (unverified === 0) return text
  const verb = unverified === 1 ? 'is' : 'are'
  return `${text}, but ${unverified} of ${amount(partitions, 'partition')} ${verb} not verified yet`
}

/** Returns a function that tells whether a copy is known to lack rows. */
export function lackingIn(map: PartitionMap): (id: string, partition: number) => boolean {
  const byId = mapById(map.nodes)
  return (id, partition) => {
    const node = byId.get(id)
    const state = node?.states[node.partitions.indexOf(partition)]
    return state !== undefined && lackingStates.includes(state)
  }
}

/** Adds up the hints of all nodes by target. Targets to which `nameOf` gives the same name count as one. */
export function hintsByTarget(
  { answered, isUp }: Liveness,
  nameOf = (id: string) => id
): WaitingHints[] {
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
): Differences {
  const found = states.map(({ copies }, partition) => {
    const isBeingFilled = ring.pending(partition).length > 0
    const counted = isBeingFilled ? wanted.filter((state) => state === 'differs') : wanted
    return copies.filter(({ state }) => counted.includes(state))
  })
  const nodes = distinct(found.flat().map(({ node }) => node)).sort()
  return { nodes, partitions: found.filter(({ length }) => length > 0).length }
}

/** Reports the hosts that serve no reads of some partitions until they have caught up. */
function behindFindings({ answered, hosts }: Liveness): Finding[] {
  const behind = answered.filter(({ facts }) => facts.behind.length > 0)
  return splitBy(behind, ({ host }) => host).map((group) => {
    const shown = hosts.shorten(idsOf(group))
    const partitions = sumOf(group, ({ facts }) => facts.behind.length)
    const text = `${names(shown)} cannot serve reads of ${amount(partitions, 'partition')} until ${shown.length === 1 ? 'it has' : 'they have'} caught up`
    const advice = `do not stop another ${hosts.isShared ? 'host' : 'node'} meanwhile`
    return finding('problem', 'differences', text, advice)
  })
}

/** Reports the differences that no repair is working on. */
function unrepairedFindings(
  view: ClusterView,
  liveness: Liveness,
  states: readonly PartitionState[]
): Finding[] {
  const { nodes, partitions } = differencesOf(view, states, ['differs'])
  if (partitions === 0) return []
  const reasons = liveness.answered.flatMap(reportedDifferenceReasons)
  const reason = reasons.find((each) => each !== foundByDryRun)
  const text = `${liveness.namesThat(nodes, 'differs', 'differ')} from the other replicas in ${amount(partitions, 'partition')} that no repair is working on${reason === undefined ? '' : ` (${reason})`}`
  const full = nodes.filter((id) => liveness.full.includes(id))
  const advice =
    full.length > 0
      ? `free or add disk space on ${liveness.names(full)}. Repair then resumes by itself`
      : 'run `anneal repair --all`'
  return [finding('problem', 'differences', text, advice)]
}

function overdueMsOf({ answered }: Liveness): number {
  return overdueIntervals * Math.max(0, ...answered.map(({ facts }) => facts.repairIntervalMs))
}

/**
 * Warns if a verification is overdue. After a start or a membership change, the nodes first get time to verify their
 * partitions.
 */
function overdueVerification(
  { nowMs, hasAskedAll, pastChanges }: ClusterView,
  liveness: Liveness,
  unverified: number,
  oldestMs: number
): Finding[] {
  const { answered, members, isUp } = liveness
  const haveAllAnswered = members.every(({ id, answer }) => !isUp(id) || answer !== null)
  if (!hasAskedAll || !haveAllAnswered) return []
  const changedMs = pastChanges.map(({ finishedMs }) => finishedMs ?? nowMs)
  const sinceMs = Math.max(...changedMs, ...answered.map(({ facts }) => facts.startedMs))
  const isPaused = answered.every(({ facts }) => facts.repairState === 'paused')
  const ageMs = nowMs - (unverified > 0 ? sinceMs : oldestMs)
  const isStuck = unverified > 0 && isPaused
  if (ageMs <= overdueMsOf(liveness) && !isStuck) return []
  const text =
    unverified > 0
      ? `${amount(unverified, 'partition')} ${unverified === 1 ? 'was' : 'were'} never verified`
      : `a partition was last verified ${roughDuration(ageMs / 1000)} ago`
  const advice =
    'run `anneal repair --all` to compare the replicas now. `anneal repair status` shows why background repair has not compared them'
  return [finding('warning', 'verification', text, advice)]
}

/**
 * Warns of the nodes whose background repair is paused, once for each reason. While a member is slow, it leaves out the pauses
 * that slow requests have caused, because they would point to the healthy nodes.
 */
function pausedRepair(liveness: Liveness): Finding[] {
  const paused = liveness.answered
    .filter(({ facts }) => facts.repairState === 'paused')
    .filter(
      ({ facts }) =>
        liveness.slow.size === 0 || facts.isPausedByOperator || isSwitchedOff(facts.repairReason)
    )
  return [...Map.groupBy(paused, ({ facts }) => facts.repairReason)].map(([reason, group]) => {
    // A node reports its reason as a whole clause, whose beginning this sentence would repeat.
    const cause = reason.replace(/^background repair is |^paused: /, '')
    const text = `no background repair runs on ${liveness.names(idsOf(group))}: ${cause}`
    return finding('warning', 'repair', text, adviceToResume(group, reason))
  })
}

function isSwitchedOff(reason: string): boolean {
  return reason.includes('repair.enabled')
}

function adviceToResume(nodes: readonly AnsweredMember[], reason: string): string {
  if (nodes.some(({ facts }) => facts.isPausedByOperator)) return 'run `anneal repair resume --all`'
  if (isSwitchedOff(reason)) {
    return 'set `repair.enabled` to true, or run `anneal repair --all` regularly'
  }
  return 'repair pauses while the requests of clients are slow. Find out why they are slow'
}

/** Warns of old hints whose target is up. Old hints are normal if their holder cannot reach the target, or if the target is slow. */
function overdueHints(liveness: Liveness): Finding[] {
  const limitSeconds = overdueMsOf(liveness) / 1000
  const advice =
    'call `POST /admin/hints/flush` on the node that keeps the hints, to send them again now. The log of the receiving node shows why it refuses them'
  const { answered, hosts, isUp, slow } = liveness
  const old = answered.flatMap(({ id, figures, facts }) =>
    figures.hints
      .filter(
        ({ target, oldestSeconds }) =>
          oldestSeconds > limitSeconds &&
          isUp(target) &&
          !slow.has(target) &&
          !facts.down.includes(target)
      )
      .map(({ target, count }) => ({
        holder: hosts.hostOf(id),
        target: hosts.hostOf(target),
        count
      }))
  )
  return splitBy(old, ({ holder, target }) => `${holder} ${target}`).map((group) => {
    const [first] = group
    assert(first !== undefined, 'a group is not empty')
    const total = sumOf(group, ({ count }) => count)
    const text = `${first.holder} keeps ${amount(total, 'old hint')} for ${first.target}, although ${first.target} is up`
    return finding('warning', 'hints', text, advice)
  })
}
