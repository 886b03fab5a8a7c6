import { isDeepStrictEqual } from 'node:util'
import { distinct, idsOf, splitBy, sumOf } from '../../core/lists.ts'
import { showSize } from '../../core/wording.ts'
import { partitionShortages } from '../../ring/groups.ts'
import { includesMember, type Placement } from '../../ring/layout.ts'
import { HostNames } from '../../ring/membership/host-names.ts'
import { holdsData } from '../../ring/membership/steps.ts'
import type { Proposal } from '../../ring/membership/transitions.ts'
import { isMetBy, majority, regionalMajorities } from '../../ring/quorum.ts'
import { countedRegion, replicaCount, unnamedRegion } from '../../ring/replication.ts'
import { allPartitions, type Ring, targetOf } from '../../ring/ring.ts'
import { hostNamesOf, type MembershipParts } from './membership-parts.ts'
import type { ProgressAnswers } from './progress.ts'
import { withoutIntactMajority } from './recovery.ts'

interface Receiver {
  readonly id: string
  readonly host: string
  readonly partitionsBefore: number
  readonly partitionsAfter: number
  readonly bytesIn: number
}

/** The free space that a node needs for each byte that it receives. LevelDB needs the extra room to compact. */
const diskHeadroom = 1.25

/** Lists the dangers of the change itself. They make a commit need force, as do the `setupDangers` that it adds. */
export function dangersOf(
  parts: MembershipParts,
  proposal: Proposal,
  nodes: readonly Receiver[],
  answers: ProgressAnswers
): string[] {
  const { ring } = parts.cluster
  const hosts = hostNamesOf(parts)
  const byHost = splitBy(nodes, ({ host }) => host)
  const atRisk = lostByRemoval(parts, proposal, answers).length
  const lostVotes = `without ${hosts.shorten(proposal.dead).join(', ')}, consistent keys have no majority of intact disks: in ${atRisk} partitions, confirmed writes may be lost`
  return [
    ...lostMajorities(ring, proposal, answers, hosts),
    ...(atRisk === 0 ? [] : [lostVotes]),
    ...nodeDangers(parts, proposal, answers, hosts),
    ...byHost.flatMap((group) => receiverDangers(group, answers, hosts)),
    ...regionDangers(targetOf(ring), proposal, hosts),
    ...spreadDangers(targetOf(ring), proposal),
    ...(proposal.members.length > targetOf(ring).members.length ? partitionShortages(proposal) : [])
  ]
}

function lostMajorities(
  ring: Ring,
  proposal: Proposal,
  answers: ProgressAnswers,
  hosts: HostNames
): string[] {
  const dead = new Set([...ring.dead, ...proposal.dead])
  const isLost = (partition: number) =>
    ring.inForce.some(
      (layout) => !isMetBy(regionalMajorities(layout, partition), (id) => !dead.has(id))
    )
  const isEmptied = (partition: number) => ring.replicas(partition).every((id) => dead.has(id))
  const missedMajorities = (partition: number) =>
    [
      ...regionalMajorities(proposal, partition),
      ...ring.inForce.flatMap((layout) => regionalMajorities(layout, partition, dead))
    ].filter((needed) => !isMetBy([needed], (id) => answers.has(id)))
  const all = allPartitions(ring)
  const [lost, emptied] = [isLost, isEmptied].map((test) => all.filter(test).length)
  const blocked = all.map(missedMajorities).filter(({ length }) => length > 0)
  // The change does not need the silent members of other groups.
  const silent = blocked
    .flat()
    .flatMap(({ replicas }) => replicas.filter((id) => !answers.has(id)))
    .sort()
  return [
    lost &&
      `without ${hosts.shorten([...dead]).join(', ')}, ${lost} partitions lose the majority of their replicas: confirmed writes that only those nodes hold are lost`,
    emptied && `${emptied} partitions lose all their replicas: all their keys are lost`,
    blocked.length &&
      `${blocked.length} partitions have no reachable majority, and the change waits until they have: bring back ${hosts.shorten(silent).join(', ')}, or remove them if they are dead`
  ].filter((danger) => typeof danger === 'string')
}

/**
 * The partitions that a removal leaves without a majority of intact disks. A forced commit accepts their loss.
 *
 * A partition with a silent replica is left to `anneal recover`. Otherwise: a node is cut off, and the other members drop a
 * bucket. An operator removes one dead member on that node, which makes all others absentees. They are never admitted again.
 */
export function lostByRemoval(
  parts: MembershipParts,
  proposal: Proposal,
  answers: ProgressAnswers
): number[] {
  const { ring } = parts.cluster
  const dead = new Set([...ring.dead, ...proposal.dead])
  return withoutIntactMajority(parts, answers, dead).filter((partition) => {
    const replicas = ring.replicas(partition)
    const survivors = replicas.filter((id) => !dead.has(id))
    return survivors.length < replicas.length && survivors.every((id) => answers.has(id))
  })
}

function nodeDangers(
  { cluster }: MembershipParts,
  proposal: Proposal,
  answers: ProgressAnswers,
  hosts: HostNames
): string[] {
  const current = targetOf(cluster.ring)
  const { dead = [] } = cluster.newestLayout ?? {}
  const known = new HostNames(cluster.metadata.members.values())
  const named = (name: string, test: (id: string) => boolean) =>
    hosts.shorten(known.idsOf(name).filter((id) => !includesMember(proposal, id) && test(id)))
  const leavesSilently = (id: string) =>
    !answers.has(id) &&
    !proposal.dead.includes(id) &&
    (includesMember(current, id) || dead.includes(id))
  return proposal.steps.flatMap((step) => {
    if (step.action === 'remove') {
      return named(step.node, (id) => answers.has(id)).map(
        (name) =>
          `${name} is running: a removed node hands nothing over and can never return; use \`anneal node leave\``
      )
    }
    if (step.action !== 'leave') return []
    return named(step.node, leavesSilently).map(
      (name) =>
        `${name} does not answer and cannot hand over its rows: start it, or use \`anneal node remove\` if it is dead`
    )
  })
}

/** Lists the members that would not serve their region as the operator may expect, and the regions that cannot be missed. */
function regionDangers(before: Placement, after: Placement, hosts: HostNames): string[] {
  const { replication } = after
  const misplaced = after.members.flatMap((member) => {
    const name = hosts.hostOf(member.id)
    const { region } = member
    const isIdle = includesMember(before, member.id) && !holdsData(before.replication, member)
    if (!holdsData(replication, member) && !isIdle) {
      return `${name} would hold nothing: its region "${region}" has no replicas. Let it leave, or use \`anneal node replicas\``
    }
    const isKnown = region === '' || before.members.some((other) => other.region === region)
    if (isKnown || !replication.has(unnamedRegion)) return []
    return `${name} is in the region "${region}", but the cluster has no regions: that region would get no copies of its own, and each_quorum would not wait for it. Name the region of the members, and use \`anneal node replicas\``
  })
  const total = replicaCount(replication)
  const needed = [...replication]
    .filter(([, copies]) => total - copies < majority(total))
    .map(([region]) => region)
  if (
    needed.length === 0 ||
    replication.size === 1 ||
    isDeepStrictEqual(before.replication, replication)
  )
    return distinct(misplaced)
  return [
    ...new Set(misplaced),
    `consistent keys need ${needed.length > 1 ? 'both regions,' : 'the region'} ${needed.join(' and ')}: they and all requests with \`quorum\` need ${majority(total)} of the ${total} replicas, and stop everywhere while such a region is down or cut off`
  ]
}

/** Checks the nodes of one host. They share a disk, which must have room for all that they receive. */
function receiverDangers(
  nodes: readonly Receiver[],
  answers: ProgressAnswers,
  hosts: HostNames
): string[] {
  const silent = idsOf(
    nodes.filter((node) => !answers.has(node.id) && node.partitionsAfter > node.partitionsBefore)
  )
  const dangers = hosts
    .shorten(silent)
    .map((name) => `${name} would get partitions, but does not answer`)
  const disks = nodes.flatMap(({ id }) => answers.get(id) ?? [])
  const freeBytes = Math.min(...disks.map((disk) => disk.freeBytes ?? Infinity))
  const bytesIn = sumOf(nodes, (node) => node.bytesIn)
  const neededBytes =
    bytesIn * diskHeadroom + Math.max(0, ...disks.map((disk) => disk.reservedBytes))
  if (bytesIn === 0 || neededBytes <= freeBytes) return dangers
  const name = hosts.hostOf(nodes[0]?.id ?? '')
  return [
    ...dangers,
    `the disk of ${name} is too small: it has ${showSize(freeBytes)} free, and needs ${showSize(neededBytes)} to take ${showSize(bytesIn)}`
  ]
}

/** Lists the dangers of too few hosts or zones. It warns only if the change makes them worse. */
function spreadDangers(before: Placement, after: Placement): string[] {
  const noun = new HostNames([...before.members, ...after.members]).isShared ? 'hosts' : 'nodes'
  return [...after.replication].flatMap(([region, copies]) => {
    const copiesBefore = before.replication.get(region) ?? 0
    const spreadOf = ({ members }: Placement) => {
      const local = members.filter((member) => countedRegion(after.replication, member) === region)
      const count = (level: 'host' | 'zone') => new Set(local.map((member) => member[level])).size
      return { hosts: count('host'), zones: count('zone') }
    }
    const [was, now] = [spreadOf(before), spreadOf(after)]
    const place = region === unnamedRegion ? '' : ` in region ${region}`
    if (copies - now.hosts > Math.max(0, copiesBefore - was.hosts)) {
      const effect =
        region === unnamedRegion || now.hosts >= majority(copies)
          ? 'keys have fewer copies'
          : 'majority quorums always fail'
      return `${copies} replicas need ${copies} ${noun}${place}, and there would be ${now.hosts}: ${effect}. Join ${noun}, or use \`anneal node replicas\`, where 0 retires a region`
    }
    if (now.zones >= Math.min(copies, was.zones)) return []
    return `too few zones${place}: ${now.zones} for ${copies} replicas, so the loss of one zone takes several copies of a key`
  })
}
