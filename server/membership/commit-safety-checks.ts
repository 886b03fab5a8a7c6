import { isDeepStrictEqual } from 'node:util'
import { assert } from '../../core/assert.ts'
import { distinct, idsOf, splitBy, sumOf } from '../../core/lists.ts'
import { adviceIfDown, showSize } from '../../core/wording.ts'
import { partitionShortages } from '../../ring/groups.ts'
import { includesMember, type Placement } from '../../ring/layout.ts'
import { HostNames } from '../../ring/membership/host-names.ts'
import { holdsData } from '../../ring/membership/steps.ts'
import type { Proposal } from '../../ring/membership/transitions.ts'
import { isMetBy, majority, regionalMajorities } from '../../ring/quorum.ts'
import { countedRegion, replicaCount, unnamedRegion } from '../../ring/replication.ts'
import { allPartitions, type Ring, targetOf } from '../../ring/ring.ts'
import { hostNamesOf } from './membership-parts.ts'
import type { ProgressAnswers } from './progress.ts'
import { type DiskFacts, withoutIntactMajority } from './recovery.ts'
import type { PlannedNode } from './schemas.ts'

/** The free space that a node needs for each byte that it receives. LevelDB needs the extra room to compact. */
const diskHeadroom = 1.25

/** Lists the dangers of the change itself. They make a commit need force, as do the `setupDangers` that it adds. */
export function dangersOf(
  parts: DiskFacts,
  proposal: Proposal,
  nodes: readonly PlannedNode[],
  answers: ProgressAnswers
): string[] {
  const { ring } = parts.cluster
  const hosts = hostNamesOf(parts)
  const byHost = splitBy(nodes, ({ host }) => host)
  const current = targetOf(ring)
  const isGrowing = proposal.members.length > current.members.length
  return [
    ...removalDangers(ring, proposal, hosts),
    ...silenceDangers(ring, proposal, answers, hosts),
    ...consistencyDangers(parts, proposal, answers, hosts),
    ...stepDangers(parts, proposal, answers, hosts),
    ...byHost.flatMap((group) => receiverDangers(group, answers, hosts)),
    ...misplacedMembers(current, proposal, hosts),
    ...indispensableRegions(current, proposal),
    ...spreadDangers(current, proposal),
    ...(isGrowing ? partitionShortages(proposal) : [])
  ]
}

/** Warns of the partitions that lose the majority of their replicas, or all of them, with the dead nodes. */
function removalDangers(ring: Ring, proposal: Proposal, hosts: HostNames): string[] {
  const dead = deadAfter(ring, proposal)
  const isAlive = (id: string) => !dead.has(id)
  const lost = allPartitions(ring).filter((partition) =>
    ring.inForce.some((layout) => !isMetBy(regionalMajorities(layout, partition), isAlive))
  )
  const emptied = allPartitions(ring).filter((partition) => !ring.replicas(partition).some(isAlive))
  const dangers: string[] = []
  if (lost.length > 0) {
    const names = hosts.shorten([...dead]).join(', ')
    dangers.push(
      `without ${names}, ${lost.length} partitions lose the majority of their replicas: acknowledged writes that only those nodes hold are lost`
    )
  }
  if (emptied.length > 0) {
    dangers.push(`${emptied.length} partitions lose all their replicas: all their keys are lost`)
  }
  return dangers
}

/** Warns if the change would have to wait, because too few replicas of an old or the new layout have answered. */
function silenceDangers(
  ring: Ring,
  proposal: Proposal,
  answers: ProgressAnswers,
  hosts: HostNames
): string[] {
  const dead = deadAfter(ring, proposal)
  const missedMajorities = (partition: number) =>
    [
      ...regionalMajorities(proposal, partition),
      ...ring.inForce.flatMap((layout) => regionalMajorities(layout, partition, dead))
    ].filter((needed) => !isMetBy([needed], (id) => answers.has(id)))
  const blocked = allPartitions(ring)
    .map(missedMajorities)
    .filter((missed) => missed.length > 0)
  if (blocked.length === 0) return []
  // Only the silent replicas of these majorities are named. The change does not need the other silent members.
  const silent = blocked.flat().flatMap(({ replicas }) => replicas.filter((id) => !answers.has(id)))
  const names = hosts.shorten(silent.sort()).join(', ')
  return [
    `${blocked.length} partitions have no reachable majority, and the change waits until they have: bring back ${names}, or remove them if they are dead`
  ]
}

/** Warns if consistent keys may lose confirmed writes. See `lostByRemoval`. */
function consistencyDangers(
  parts: DiskFacts,
  proposal: Proposal,
  answers: ProgressAnswers,
  hosts: HostNames
): string[] {
  const atRisk = lostByRemoval(parts, proposal, answers)
  if (atRisk.length === 0) return []
  const names = hosts.shorten(proposal.dead).join(', ')
  return [
    `without ${names}, consistent keys have no majority of intact disks: in ${atRisk.length} partitions, acknowledged writes may be lost`
  ]
}

/** The nodes that count as dead once the proposal is in force. */
function deadAfter(ring: Ring, proposal: Proposal): Set<string> {
  return new Set([...ring.dead, ...proposal.dead])
}

/**
 * The partitions that a removal leaves without a majority of intact disks. A forced commit accepts their loss.
 *
 * A partition with a silent replica is left to `anneal recover`, because accepting a loss marks every unreachable member
 * as an absentee. Otherwise this could happen: a node is cut off, and the other members drop a bucket. On the node that is
 * cut off, an operator removes one dead member. That makes all other members absentees, and they are never admitted again.
 */
export function lostByRemoval(
  parts: DiskFacts,
  proposal: Proposal,
  answers: ProgressAnswers
): number[] {
  const { ring } = parts.cluster
  const dead = deadAfter(ring, proposal)
  return withoutIntactMajority(parts, answers, dead).filter((partition) => {
    const replicas = ring.replicas(partition)
    const survivors = replicas.filter((id) => !dead.has(id))
    return survivors.length < replicas.length && survivors.every((id) => answers.has(id))
  })
}

/** Warns of a removal of a running node, and of a leave of a silent one. In both cases the other step is the right one. */
function stepDangers(
  { cluster }: Pick<DiskFacts, 'cluster'>,
  proposal: Proposal,
  answers: ProgressAnswers,
  hosts: HostNames
): string[] {
  const current = targetOf(cluster.ring)
  const dead = cluster.newestLayout?.dead ?? []
  const known = new HostNames(cluster.metadata.members.values())
  // Returns those nodes of a node or host that depart and pass the test.
  const departing = (name: string, test: (id: string) => boolean) =>
    hosts.shorten(known.idsOf(name).filter((id) => !includesMember(proposal, id) && test(id)))
  const leavesSilently = (id: string) =>
    !answers.has(id) &&
    !proposal.dead.includes(id) &&
    (includesMember(current, id) || dead.includes(id))
  return proposal.steps.flatMap((step) => {
    if (step.action === 'remove') {
      return departing(step.node, (id) => answers.has(id)).map(
        (name) =>
          `${name} is running: a removed node streams no data to the others, and can never rejoin; use \`anneal node leave\``
      )
    }
    if (step.action !== 'leave') return []
    return departing(step.node, leavesSilently).map(
      (name) =>
        `${name} does not answer and cannot hand over its rows: ${adviceIfDown}; or use \`anneal node remove\` if it is dead`
    )
  })
}

/** Warns of the members that would not serve their region as the operator may expect. */
function misplacedMembers(before: Placement, after: Placement, hosts: HostNames): string[] {
  const { replication } = after
  const misplaced = after.members.flatMap((member) => {
    const name = hosts.hostOf(member.id)
    const { region } = member
    const wasIdle = includesMember(before, member.id) && !holdsData(before.replication, member)
    if (!holdsData(replication, member) && !wasIdle) {
      return `${name} would hold nothing: its region "${region}" has no replicas. Let it leave, or use \`anneal node replicas\``
    }
    const isKnown =
      region === unnamedRegion || before.members.some((other) => other.region === region)
    if (isKnown || !replication.has(unnamedRegion)) return []
    return `${name} is in the region "${region}", but the cluster has no regions: that region would get no copies of its own, and each_quorum would not wait for it. Name the region of the members, and use \`anneal node replicas\``
  })
  return distinct(misplaced)
}

/** Warns if the numbers of replicas change so that no majority is left without some region. */
function indispensableRegions(before: Placement, { replication }: Placement): string[] {
  if (replication.size === 1 || isDeepStrictEqual(before.replication, replication)) return []
  const total = replicaCount(replication)
  const needed = [...replication]
    .filter(([, copies]) => total - copies < majority(total))
    .map(([region]) => region)
  if (needed.length === 0) return []
  const regions = `${needed.length > 1 ? 'both regions,' : 'the region'} ${needed.join(' and ')}`
  return [
    `consistent keys need ${regions}: they and all requests with \`quorum\` need ${majority(total)} of the ${total} replicas, and stop everywhere while such a region is down or cut off`
  ]
}

/** Checks the nodes of one host. They share a disk, which must have room for all that they receive. */
function receiverDangers(
  nodes: readonly PlannedNode[],
  answers: ProgressAnswers,
  hosts: HostNames
): string[] {
  const silent = idsOf(
    nodes.filter((node) => !answers.has(node.id) && node.partitionsAfter > node.partitionsBefore)
  )
  const dangers = hosts
    .shorten(silent)
    .map((name) => `${name} would get partitions, but does not answer`)
  const disks = nodes.map(({ id }) => answers.get(id)).filter((answer) => answer !== undefined)
  const freeBytes = Math.min(...disks.map((disk) => disk.freeBytes ?? Infinity))
  const bytesIn = sumOf(nodes, (node) => node.bytesIn)
  const neededBytes =
    bytesIn * diskHeadroom + Math.max(0, ...disks.map((disk) => disk.reservedBytes))
  if (bytesIn === 0 || neededBytes <= freeBytes) return dangers
  const [first] = nodes
  assert(first !== undefined, 'a host that receives data has a node')
  const name = hosts.hostOf(first.id)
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
    const was = spreadOf(before)
    const now = spreadOf(after)
    const place = region === unnamedRegion ? '' : ` in region ${region}`
    const hostsLackingBefore = Math.max(0, copiesBefore - was.hosts)
    if (copies - now.hosts > hostsLackingBefore) {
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
