import { distinct, idsOf } from '../../../core/lists.ts'
import { compareReleases } from '../../../core/order.ts'
import { redisRefusals, refusalReasons } from '../../../core/redis-refusals.ts'
import { adviceIfDown, amount, names, namesThat, showSize } from '../../../core/wording.ts'
import { partitionShortages } from '../../../ring/groups.ts'
import { HostNames } from '../../../ring/membership/host-names.ts'
import { targetOf } from '../../../ring/ring.ts'
import { warningBytesOf } from '../../process/disk-watch.ts'
import type { ClusterView, NodeFigures } from '../cluster-view.ts'
import { openFilesAdvice, openFilesWanted, showFreeShare } from '../machine-limits.ts'
import type { Finding } from '../schemas.ts'
import { findByHost, finding } from './finding.ts'
import { type AnsweredMember, answeredOf, type Liveness } from './liveness.ts'
import {
  reportedDiskRefusal,
  reportedUnreadiness,
  reportsClusterTime,
  reportsOpenFileLimit
} from './reported.ts'
import { sizingFindings } from './sizing-findings.ts'

/** Above this share of the open-file limit, few descriptors are left for connections. */
const openFilesShareMax = 0.8
/** The offsets of a clock from the cluster's time beyond which it is reported. */
const skewMs = { warning: 2000, problem: 60_000 }
const lookAtLogs = 'check the logs of these nodes and the network between them'
const adviceIfSeveralDown =
  'restart them if they have stopped or hang, or repair the network if they are cut off'

/** A host, and those of its members that have answered. */
interface Machine {
  readonly name: string
  readonly nodes: readonly AnsweredMember[]
}

/** Returns the findings about the nodes and their machines. */
export function nodeFindings(view: ClusterView, liveness: Liveness): Finding[] {
  const { answered, hosts } = liveness
  const byHost = Map.groupBy(answered, ({ id }) => hosts.hostOf(id))
  const machines = [...byHost].map(([name, nodes]): Machine => ({ name, nodes }))
  // These names also cover the nodes that are not members.
  const allHosts = new HostNames(view.members)
  return [
    ...reachabilityFindings(liveness),
    ...findByHost(answeredOf(view.members), allHosts, (node, name) =>
      ownProblems(node, name, liveness)
    ),
    ...epochFindings(view, liveness),
    ...membershipFindings(view, liveness, allHosts),
    ...versionFindings(view),
    ...featureLevelFindings(view, allHosts),
    ...clockFindings(machines),
    ...machines.flatMap(diskFindings),
    ...openFileFindings(liveness),
    ...sizingFindings(view, liveness)
  ]
}

/** Reports the members that are down, that other members cannot reach, or that have not answered. */
function* reachabilityFindings(liveness: Liveness): Iterable<Finding> {
  const { down, members, isUp } = liveness
  if (down.length > 0) {
    const advice = `${liveness.hosts.shorten(down).length === 1 ? adviceIfDown : adviceIfSeveralDown}. If a disk is lost, start its node with an empty data directory. If a node can never return, use \`anneal node replace\` or \`anneal node remove\``
    yield finding('problem', 'reachability', liveness.sayDown(down), advice)
  }
  const running = members.filter(({ id }) => isUp(id))
  const cutOff = running.filter(({ id }) => liveness.downAsSeenBy(id).length > 0)
  const byObservers = Map.groupBy(cutOff, ({ id }) => liveness.names(liveness.downAsSeenBy(id)))
  for (const [observers, group] of byObservers) {
    const text = `${observers} cannot reach ${liveness.names(idsOf(group))}`
    const ends = [idsOf(group), distinct(group.flatMap(({ id }) => liveness.downAsSeenBy(id)))]
    const starting = ends.find((ids) => ids.every(liveness.hasJustStarted))
    const advice = starting
      ? `${adviceToWait(liveness.hosts.shorten(starting))}. If this lasts, check the network between these nodes`
      : lookAtLogs
    yield finding('problem', 'reachability', text, advice)
  }
  // The finding about a slow member already explains why it has not answered.
  const silent = liveness.silent.filter((id) => !liveness.slow.has(id))
  if (silent.length > 0) {
    const text = `${liveness.namesThat(silent, 'has', 'have')} not answered in time`
    const answered = idsOf(liveness.answered)
    const look = 'look for a paused or overloaded process'
    const advice = answered.every(liveness.hasJustStarted)
      ? `${adviceToWait(liveness.hosts.shorten(answered))}. If this lasts, ${look}`
      : look
    yield finding('problem', 'reachability', text, advice)
  }
}

function adviceToWait(starting: readonly string[]): string {
  return `wait, because ${namesThat(starting, 'has', 'have')} just started`
}

/**
 * Lists the problems that a node reports about itself. A node that waits to join holds no data, so its problems do not
 * degrade the cluster.
 */
function ownProblems(node: AnsweredMember, id: string, liveness: Liveness): Finding[] {
  const { waiting, state, facts, figures } = node
  const severity = waiting ? 'warning' : 'problem'
  const found = facts.refusals.map((text) => finding(severity, 'reachability', text, lookAtLogs))
  const unreadiness = reportedUnreadiness(facts)
  if (unreadiness !== null) {
    const condition = state === 'removed' ? 'is not a member and is not ready' : 'is not ready'
    const text = `${id} ${condition}: ${unreadiness}`
    const isLasting = state === 'removed' || unreadiness.startsWith('storage:')
    const isStarting = !isLasting && liveness.hasJustStarted(node.id)
    const usualAdvice = isStarting ? adviceToWait([id]) : `check the log of ${id}`
    const advice = unreadiness.startsWith('trees:')
      ? 'wait for that before you restart another node'
      : usualAdvice
    found.push(finding(severity, 'reachability', text, advice))
  }
  for (const text of facts.strangers) {
    const advice =
      'no data was mixed. Remove the addresses of the other cluster from `seeds` and from the DNS; see docs/how-to/recover.md#two-clusters-that-meet'
    found.push(finding('warning', 'identity', text, advice))
  }
  if (figures.transactionsAcrossKeys) {
    const text = `${id} has run ${amount(figures.transactionsAcrossKeys, 'Redis transaction')} as batches since its start, and those are not atomic`
    const advice =
      'check that the application can tolerate that, or set `redis.multiAcrossKeys` to `refuse`'
    found.push(finding('info', 'transactions', text, advice))
  }
  found.push(...refusalFindings(id, figures.redisRefusals))
  if (facts.lacksSeeds) {
    const text = `the seeds of ${id} name no other member`
    const advice =
      'add other members to the `seeds` in its configuration file, and reload the settings with SIGHUP. A flag or a variable changes only with a restart. Until then, it bootstraps a second cluster if it loses its disk while the others cannot reach it'
    found.push(finding('warning', 'identity', text, advice))
  }
  if (facts.isDamaged) {
    const advice =
      'repair fetches these rows from the other replicas. If the damage recurs, replace the disk'
    found.push(finding('warning', 'damage', `stored rows of ${id} were damaged`, advice))
  }
  if (facts.quarantined > 0) {
    const text = `${id} keeps ${amount(facts.quarantined, 'resurrected version')} in quarantine`
    const advice = 'list them with `anneal quarantine`, then drop or restore each one'
    found.push(finding('warning', 'quarantine', text, advice))
  }
  return found
}

/**
 * Reports members that disagree about the ring epoch. That is normal during a membership change, which passes through
 * several epochs while the members answer.
 */
function epochFindings({ ring, change }: ClusterView, liveness: Liveness): Finding[] {
  const groups = [...Map.groupBy(liveness.answered, ({ facts }) => facts.epoch)]
  if (groups.length < 2 || change !== null || ring.phase !== 'settled') return []
  const views = groups.map(
    ([epoch, group]) => `${liveness.namesThat(idsOf(group), 'has', 'have')} ${epoch}`
  )
  const text = `the members disagree about the ring epoch: ${views.join('; ')}`
  const starting = idsOf(liveness.answered).filter(liveness.hasJustStarted)
  const established = groups.filter(([, group]) => !idsOf(group).every(liveness.hasJustStarted))
  const advice =
    established.length < 2 ? adviceToWait(liveness.hosts.shorten(starting)) : lookAtLogs
  return [finding('problem', 'reachability', text, advice)]
}

/** Reports the nodes that wait to join or have left, and a membership change that waits for a node that is down or whose disk hangs. */
function* membershipFindings(
  { members, change, ring }: ClusterView,
  { isUp, slow }: Liveness,
  hosts: HostNames
): Iterable<Finding> {
  const waiting = idsOf(members.filter((member) => member.waiting))
  const ready = hosts.shorten(waiting.filter(isUp))
  const gone = hosts.shorten(waiting.filter((id) => !isUp(id)))
  if (waiting.length === members.length) {
    const text = `${namesThat(hosts.shorten(waiting), 'belongs', 'belong')} to no cluster`
    const advice =
      'start all seeds, and check that they reach each other. If they have had data, mount their volumes and restart them. Bootstrap a new cluster with `anneal init` or `cluster.expectedNodes`'
    yield finding('info', 'members', text, advice)
    return
  }
  for (const text of partitionShortages(targetOf(ring))) {
    yield finding(
      'warning',
      'members',
      text,
      'add larger members instead of more, or move to a new cluster'
    )
  }
  if (ready.length > 0) {
    const text = `${namesThat(ready, 'is', 'are')} waiting to join`
    yield finding('info', 'members', text, `run \`anneal node join ${ready.join(' ')}\``)
  }
  if (gone.length > 0) {
    const text = `${namesThat(gone, 'was waiting to join and is', 'were waiting to join and are')} down`
    yield finding('info', 'members', text)
  }
  for (const { id } of members.filter(({ state }) => state === 'left')) {
    yield finding(
      'info',
      'members',
      `${hosts.processOf(id)} has left the cluster`,
      'you can stop it now'
    )
  }
  const blockers = (change?.waitingFor ?? []).filter(
    ({ node }) => !isUp(node) || slow.get(node)?.hangs
  )
  const awaited = blockers.map(({ node, name }) => name ?? node)
  if (awaited.length > 0) {
    const text = `the membership change is waiting for ${names(distinct(awaited))}`
    const remedy = blockers.some(({ node }) => isUp(node))
      ? 'repair the disk that hangs'
      : adviceIfDown
    const advice = `${remedy}. If it is permanently lost, use \`anneal node remove\` or \`anneal node cancel\``
    yield finding('warning', 'members', text, advice)
  }
}

/** Warns if the members run different releases. */
function versionFindings({ members }: ClusterView): Finding[] {
  const releases = new Set(answeredOf(members).map(({ facts }) => facts.release))
  const inOrder = [...releases].sort(compareReleases)
  const text = `the members run mixed versions: ${inOrder.join(', ')}`
  const advice = 'finish the upgrade. A cluster should run mixed versions only briefly'
  return releases.size > 1 ? [finding('warning', 'versions', text, advice)] : []
}

/** Names the nodes that keep the feature level from rising, if another node follows a higher one. */
function featureLevelFindings({ members, featureLevel }: ClusterView, hosts: HostNames): Finding[] {
  const behind = idsOf(members.filter(({ featureLevelMax }) => featureLevelMax <= featureLevel))
  if (behind.length === 0 || behind.length === members.length) return []
  const text = `the feature level stays at ${featureLevel} because of ${names(hosts.shorten(behind))}`
  const advice =
    'to raise it, run the new release on all nodes, without cluster.maxFeatureLevel. If a node is permanently lost, use `anneal node remove`'
  return [finding('info', 'versions', text, advice)]
}

/** Names the hosts whose clocks are far from the cluster's time, or that cannot establish that time. */
function clockFindings(machines: readonly Machine[]): Finding[] {
  const advice = 'synchronize the clocks of the machines with NTP'
  const unsure = machines.filter(({ nodes }) =>
    nodes.every(({ figures }) => !reportsClusterTime(figures))
  )
  if (unsure.length > 1 && unsure.length === machines.length) {
    const text = `the clocks of ${unsure.map(({ name }) => name).join(' and ')} disagree, so consistent keys are unavailable`
    return [finding('problem', 'clocks', text, `${advice}, or start another member`)]
  }
  return machines.flatMap(({ name, nodes }) => {
    const mostExact = memberWithLeast(nodes, ({ clock }) => clock.errorMs)
    const { offsetMs, errorMs } = mostExact.clock
    const apartMs = Math.abs(offsetMs)
    if (apartMs - errorMs <= skewMs.warning) return []
    const text = `the clock of ${name} is ${Math.round(apartMs / 1000)} s ${offsetMs > 0 ? 'ahead' : 'behind'}`
    const severity = apartMs > skewMs.problem ? 'problem' : 'warning'
    return finding(
      severity,
      'clocks',
      text,
      `${advice}. If the clock of another node goes wrong too, values and locks may expire early`
    )
  })
}

/** Reports a disk that is full or nearly full. The processes of a host share one disk. */
function diskFindings({ name, nodes }: Machine): Finding[] {
  const advice =
    'free or add disk space there, or delete keys. A node with less free space than `limits.minFreeDiskBytes` refuses new values, but still serves reads and most deletes'
  const refusal = nodes.map(({ facts }) => reportedDiskRefusal(facts)).find((text) => text !== null)
  if (refusal !== undefined) return [finding('problem', 'disks', refusal, advice)]
  const { diskFreeBytes, diskBytes, diskMinFreeBytes } = memberWithLeast(
    nodes,
    ({ figures }) => figures.diskFreeBytes - figures.diskMinFreeBytes
  ).figures
  if (diskFreeBytes >= warningBytesOf(diskBytes, diskMinFreeBytes)) return []
  const limit =
    diskMinFreeBytes > 0 ? `, and the node refuses values below ${showSize(diskMinFreeBytes)}` : ''
  const text = `the disk of ${name} has ${showFreeShare(diskFreeBytes, diskBytes)}${limit}`
  return [finding('warning', 'disks', text, advice)]
}

/** Reports the nodes that are near their limit on open files, or whose limit is low. */
function* openFileFindings(liveness: Liveness): Iterable<Finding> {
  const limited = liveness.answered.filter(({ figures }) => reportsOpenFileLimit(figures))
  for (const { id, figures } of limited) {
    if (figures.openFiles <= figures.openFilesMax * openFilesShareMax) continue
    const text = `${liveness.names([id])} has ${figures.openFiles} files open, and its limit is ${figures.openFilesMax}`
    yield finding('problem', 'files', text, openFilesAdvice)
  }
  const few = limited.filter(({ figures }) => figures.openFilesMax < openFilesWanted)
  for (const [limit, group] of Map.groupBy(few, ({ figures }) => figures.openFilesMax)) {
    const text = `${liveness.names(idsOf(group))} may open only ${limit} files`
    yield finding('warning', 'files', text, openFilesAdvice)
  }
}

/** Returns the first of the members with the lowest measure. The list must not be empty. */
function memberWithLeast(
  members: readonly AnsweredMember[],
  measure: (member: AnsweredMember) => number
): AnsweredMember {
  return members.reduce((least, next) => (measure(next) < measure(least) ? next : least))
}

/** A reason that only a later release knows is left out. */
function refusalFindings(id: string, counts: NodeFigures['redisRefusals']): Finding[] {
  return refusalReasons.flatMap((known) => {
    const count = counts.find(({ reason }) => reason === known)?.count
    if (!count) return []
    const { cause, advice } = redisRefusals[known]
    const text = `since its start, ${id} has refused ${amount(count, 'Redis command')} ${cause}`
    return finding('info', 'refusals', text, advice)
  })
}
