import { distinct, idsOf } from '../../../core/lists.ts'
import { inWords, names } from '../../../core/wording.ts'
import { regionalGroups } from '../../../ring/groups.ts'
import { majority, regionalMajorities } from '../../../ring/quorum.ts'
import { allPartitions } from '../../../ring/ring.ts'
import type { ClusterView } from '../cluster-view.ts'
import type { Overview } from '../schemas.ts'
import type { Liveness } from './liveness.ts'

/**
 * Says which members may be down together. Every key must keep a majority in each region of each layout, and its default
 * quorums. The answer counts hosts, because the replicas of a partition never share one. A member that is slow, full, damaged or not
 * ready counts as down. So does a replica for the member whose link to it is slow or cut.
 *
 * The layout that is being filled counts already, so that the answer stays true when it comes into force.
 */
export function assessTolerance(
  { ring, quorumOf }: ClusterView,
  liveness: Liveness
): Overview['tolerance'] {
  const { regionOf } = ring
  const layouts = ring.inForce.concat(ring.filling ?? [])
  const table = allPartitions(ring).map((one) => [...ring.replicas(one), ...ring.pending(one)])
  const groups = regionalGroups(table, regionOf).map((members) => ({ members, spare: Infinity }))
  const groupOf = new Map(groups.flatMap((group) => group.members.map((id) => [id, group])))
  const isImpaired = liveness.listedIn(({ behind, votes }) =>
    behind.concat(votes?.abstentions ?? [])
  )
  const unfit = unfitMembers(liveness)
  const behindBadLinks = membersBehindBadLinks(liveness)
  for (const [partition, holders] of table.entries()) {
    const serves = (id: string) =>
      holders.includes(id) && !unfit.has(id) && liveness.isUp(id) && !isImpaired(id, partition)
    const stricter = distinct(holders.map(regionOf))
      .flatMap((region) => [
        ...quorumOf('r', partition, region),
        ...quorumOf('w', partition, region)
      ])
      .filter(({ replicas, needed }) => needed > majority(replicas.length))
    const majorities = layouts.flatMap((layout) => regionalMajorities(layout, partition))
    for (const { replicas, needed } of [...majorities, ...stricter]) {
      const serving = replicas.filter(serves)
      const missed = behindBadLinks.map((ids) => serving.filter((id) => ids.has(id)).length)
      // The regions share the spare replicas of a quorum that spans them.
      const spare =
        (serving.length - Math.max(0, ...missed) - needed) / new Set(replicas.map(regionOf)).size
      for (const group of replicas.flatMap((id) => groupOf.get(id) ?? []))
        group.spare = Math.min(group.spare, Math.max(0, Math.floor(spare)))
    }
  }
  return { summary: summarize(groups, liveness), groups }
}

function unfitMembers({ answered, slow, full, silent }: Liveness): Set<string> {
  const unready = answered.filter(({ facts }) => facts.state !== 'ready' || facts.unrepaired > 0)
  return new Set([...slow.keys(), ...full, ...silent, ...idsOf(unready)])
}

/** For each member that has links that are slow or cut, lists their other ends. */
function membersBehindBadLinks(liveness: Liveness): Set<string>[] {
  const cut = liveness.partlyCutOff.flatMap((id) => liveness.missedBy(id).map((to) => [id, to]))
  const slow = liveness.slowLinks.flatMap(({ ends }) => [ends, ends.toReversed()])
  const byMember = Map.groupBy([...cut, ...slow], ([from]) => from)
  return [...byMember.values()].map((links) => new Set(links.map(([, to = '']) => to)))
}

function summarize(
  groups: Overview['tolerance']['groups'],
  { hosts, down, slow }: Liveness
): string {
  const noun = hosts.isShared ? 'host' : 'node'
  const hasLosses = down.length + slow.size > 0
  const cannotLose = `cannot safely lose ${hasLosses ? 'another' : 'any'} ${noun}`
  const spares = groups.flatMap(({ spare }) => spare || [])
  if (spares.length === 0) return `the cluster ${cannotLose}`
  const least = Math.min(...spares)
  const number = hasLosses ? `${inWords(least)} more` : `any ${inWords(least)}`
  const canLose = `can lose ${number} ${noun}${least === 1 ? '' : 's'}`
  if (groups.length === 1) return `the cluster ${canLose} and keep serving`
  const spent = groups.flatMap(({ spare }, i) => (spare === 0 ? `group ${i + 1}` : []))
  if (spent.length === 0)
    return `the cluster ${canLose} in each of its ${groups.length} replica groups and keep serving`
  return `the cluster ${cannotLose} in ${names(spent)}, but ${canLose} in each other replica group`
}
