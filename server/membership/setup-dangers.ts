import { aheadMsMax } from '../../backup/schedule.ts'
import { distinct, idsOf, mapById } from '../../core/lists.ts'
import { names, roughDuration } from '../../core/wording.ts'
import { includesMember, type Placement } from '../../ring/layout.ts'
import { hostCountOf } from '../../ring/member.ts'
import { majority } from '../../ring/quorum.ts'
import { type QuorumSpec, replicaCount } from '../../ring/replication.ts'
import { isPublishedSecret } from '../config/guessable-secret.ts'
import type { MembershipParts } from './membership-parts.ts'

/** It has the shape of a finding of the status. */
interface SetupDanger {
  readonly severity: 'warning' | 'info'
  readonly kind: 'copies' | 'identity' | 'quorums' | 'processes' | 'backups'
  readonly text: string
  readonly advice: string
}

type Setup = Pick<MembershipParts, 'cluster' | 'config' | 'clock' | 'backupTimes'>

/** The number of processes that a node's host is set to run, if the node has answered. */
type ProcessesOf = (id: string) => number | undefined

/** A backup is overdue after this many intervals. The Prometheus alert uses the same value. */
const overdueIntervals = 1.5
/** A membership change counts as recent for a day. */
const recentMs = 86_400_000

/**
 * Lists the dangers of a cluster that has this layout, even while all its nodes work. The status, and with it `anneal
 * doctor`, passes the present layout. A plan passes the layout that it would lead to.
 *
 * The text before the first colon identifies a danger. Figures that may change follow the colon.
 */
export function setupDangers(
  setup: Setup,
  layout: Placement,
  processesOf: ProcessesOf
): SetupDanger[] {
  if (setup.cluster.id === null) return []
  return [
    ...singleCopy(layout),
    ...quorums(setup, replicaCount(layout.replication)),
    ...fewerProcesses(setup, layout, processesOf),
    ...missingBackup(setup),
    ...publishedSecret(setup)
  ]
}

function* singleCopy({ members, replicas, replication }: Placement): Iterable<SetupDanger> {
  // Every partition has the same number of replicas.
  if (replicas[0]?.length !== 1) return
  const isSpread = hostCountOf(members) > 1
  const text = `each key has a single copy${isSpread ? ', although there are several hosts' : ''}: the loss of one disk loses data`
  const advice =
    replicaCount(replication) === 1
      ? 'raise the number with `anneal node replicas 3`, which needs three hosts'
      : 'add hosts with `anneal node join`. The keys then get their other copies'
  yield { severity: 'warning', kind: 'copies', text, advice }
}

/**
 * Names the zones and regions without which some key has no majority. A cluster in one place has chosen to depend on it.
 * Only the status lists them: a plan that adds a second zone or region is no worse than before, and must not need force.
 */
export function* indispensablePlaces({ members, replicas }: Placement): Iterable<SetupDanger> {
  const byId = mapById(members)
  const holders = replicas.map((ids) => ids.flatMap((id) => byId.get(id) ?? []))
  const regions = Map.groupBy(members, ({ region }) => region)
  for (const [region, local] of regions) {
    const lost = regions.size > 1 ? countLost(holders, (one) => one.region === region) : 0
    if (lost > 0) {
      const text = `the cluster cannot lose the region ${region}: without it, ${lost} of ${replicas.length} partitions have no majority for consistent keys and for the quorum \`quorum\``
      yield {
        severity: 'info',
        kind: 'copies',
        text,
        advice: 'add a third region, unless local quorums are enough'
      }
    }
    const localHolders = holders.map((all) => all.filter((one) => one.region === region))
    const zones = distinct(local.map(({ zone }) => zone))
    for (const zone of zones.length > 1 ? zones : []) {
      const lost = countLost(localHolders, (one) => one.zone === zone)
      if (lost === 0) continue
      const name = `${zone === '' ? 'the members without a zone' : `the zone ${zone}`}${region === '' ? '' : ` of the region ${region}`}`
      const text = `the cluster cannot lose ${name}: that would leave ${lost} of ${replicas.length} partitions without a majority`
      yield {
        severity: 'warning',
        kind: 'copies',
        text,
        advice:
          'spread at least three replicas over three zones, with `anneal node set NODE --zone ZONE`'
      }
    }
  }
}

/**
 * Names the hosts whose `cluster.expectedNodes` is less than the number of hosts. No rule of the founding can make that
 * harmless, because a node that has lost its disk does not know that its cluster has grown. A plan lists this as a note:
 * most clusters outgrow the setting with their first join, which must not need force.
 */
export function* outgrownExpectedNodes(
  { members }: Placement,
  expectedNodesOf: (id: string) => number | undefined
): Iterable<SetupDanger> {
  const hosts = hostCountOf(members)
  const outgrown = members.filter(({ id }) => {
    const expected = expectedNodesOf(id) ?? 0
    return expected > 0 && expected < hosts
  })
  if (outgrown.length === 0) return
  const text = `cluster.expectedNodes of ${names(distinct(outgrown.map(({ host }) => host)))} is too low for ${hosts} hosts: if as many hosts as it expects lose their disks, they can bootstrap a second cluster`
  const advice =
    'set `cluster.expectedNodes` to 0 in their configuration files, list several members in `seeds`, and reload the settings with SIGHUP. A flag or a variable changes only with a restart'
  yield { severity: 'warning', kind: 'identity', text, advice }
}

/** Counts the partitions that have no majority without some of their replicas. */
function countLost<T>(
  partitions: readonly (readonly T[])[],
  isGone: (replica: T) => boolean
): number {
  return partitions.filter(
    (all) => all.some(isGone) && all.length - all.filter(isGone).length < majority(all.length)
  ).length
}

/** Checks `r` and `w` of the settings and of the buckets. Buckets with the same quorums share a finding. */
function* quorums({ cluster, config }: Setup, copies: number): Iterable<SetupDanger> {
  const defaults = config.replication
  const owners = [{ r: defaults.r, w: defaults.w, name: 'the settings' }]
  for (const [bucket, { properties }] of cluster.buckets) {
    const { type, r, w } = properties
    if (type === 'consistent' || (r ?? w) === null) continue
    owners.push({
      r: r ?? defaults.r,
      w: w ?? defaults.w,
      name: `bucket ${JSON.stringify(bucket)}`
    })
  }
  const advice = 'set both to `quorum`, which follows the number of replicas'
  for (const [pair, group] of Map.groupBy(owners, ({ r, w }) => `r=${r} and w=${w}`)) {
    const { r, w } = group[0] ?? defaults
    const subject = `${pair} of ${names(group.map(({ name }) => name).sort())}`
    const overlapsAt = (n: number) => needed(r, n) + needed(w, n) > n
    if (Math.max(needed(r, copies), needed(w, copies)) > copies) {
      const text = `${subject} ask for too many replicas: a key has ${copies}, so requests are refused`
      yield { severity: 'warning', kind: 'quorums', text, advice }
    } else if (!overlapsAt(copies)) {
      const text = `${subject} do not overlap: with ${copies} replicas, reads may miss acknowledged writes`
      // Quorums that do not even overlap at the usual three replicas were probably chosen for speed.
      yield { severity: overlapsAt(3) ? 'warning' : 'info', kind: 'quorums', text, advice }
    }
  }
}

/** How many of `copies` replicas a quorum needs. A quorum by region counts as a majority, which it is within its region. */
function needed(spec: QuorumSpec, copies: number): number {
  if (typeof spec === 'number') return spec
  if (spec === 'one') return 1
  return spec === 'all' ? copies : majority(copies)
}

/**
 * Names the hosts that are set to run fewer processes than before. It warns if the others stay in the layout. Once they
 * are leaving, a note remains for a day, and after that for as long as another host runs more.
 */
function* fewerProcesses(
  { cluster, clock }: Setup,
  layout: Placement,
  processesOf: ProcessesOf
): Iterable<SetupDanger> {
  const records = cluster.members.filter(({ state }) => state !== 'removed')
  const byHost = Map.groupBy(records, ({ host }) => host)
  const most = Math.max(...records.map(({ id }) => processesOf(id) ?? 0))
  const isRecent = clock.now() - (cluster.newestLayout?.startedMs ?? 0) < recentMs
  for (const { id: first, host } of layout.members) {
    const count = processesOf(first) ?? Infinity
    // The first process is `n1`, and the others are `n1.2`, `n1.3` and so on.
    const surplus = idsOf(byHost.get(host) ?? []).filter(
      (id) => id.startsWith(`${first}.`) && Number(id.slice(first.length + 1)) > count
    )
    if (surplus.length === 0) continue
    const before = count + surplus.length
    const text = `host ${host} has returned with fewer processes: ${count} instead of ${before}`
    const advice = `restart it with \`--processes ${before}\``
    const members = surplus.filter((id) => includesMember(layout, id))
    if (members.length > 0) {
      const effect = `${text}, and the ring still includes ${names(members)}`
      const orLeave = `${advice}. A surplus process leaves by itself only if it has its directory, and the plan has no warning`
      yield { severity: 'warning', kind: 'processes', text: effect, advice: orLeave }
    } else if (count < most || isRecent) {
      yield {
        severity: 'info',
        kind: 'processes',
        text,
        advice: `${advice}, unless that is intended`
      }
    }
  }
}

function* missingBackup({ backupTimes, clock, config }: Setup): Iterable<SetupDanger> {
  if (!config.backup.warnIfMissing) return
  const ages = [...backupTimes].map(([, { startedMs }]) => clock.now() - startedMs)
  const ageMs = Math.min(...ages.filter((one) => one >= -aheadMsMax))
  if (ageMs <= overdueIntervals * config.backup.intervalMs) return
  const text = Number.isFinite(ageMs)
    ? `there is no recent backup: the latest began ${roughDuration(ageMs / 1000)} ago`
    : 'there is no backup: replicas do not protect against an accidental delete, or the loss of all disks'
  const advice = 'run `anneal backup create TARGET`, or schedule backups with `backup.target`'
  yield { severity: 'warning', kind: 'backups', text, advice }
}

function* publishedSecret({ config }: Setup): Iterable<SetupDanger> {
  if (!isPublishedSecret(config.cluster.secret ?? '')) return
  const text =
    'the cluster has the secret that is published with the sources: any host that reaches a peer port can join'
  const advice =
    'use your own secret for real data; see docs/how-to/run-with-compose.md#use-your-own-secret'
  yield { severity: 'warning', kind: 'identity', text, advice }
}
