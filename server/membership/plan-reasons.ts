import { mapById } from '../../core/lists.ts'
import { maxBy } from '../../core/order.ts'
import { amount, names } from '../../core/wording.ts'
import { regionalGroups } from '../../ring/groups.ts'
import type { Placement } from '../../ring/layout.ts'
import { HostNames } from '../../ring/membership/host-names.ts'
import { countedRegion } from '../../ring/replication.ts'

type Group = readonly string[]

/**
 * Says why partitions move from one layout to the next, in a sentence for each cause. A partition counts once in each region.
 *
 * Groups are not stored, so it compares those of the two tables. An old and a new group are the same if each is the closest
 * to the other.
 */
export function reasonsForMoves(before: Placement, after: Placement): string[] {
  const members = mapById([...before.members, ...after.members])
  const regionOf = (id: string) => countedRegion(after.replication, members.get(id))
  const hosts = new HostNames(members.values())
  const [olds = [], news = []] = [before, after].map(({ replicas }) =>
    regionalGroups(replicas, regionOf)
  )
  const show = (ids: Group) => names(hosts.shorten(ids))

  /** A group is empty if the partition has no replica in the region. */
  function explain(from: Group, to: Group): string {
    const [heir, origin] = [closest(from, news), closest(to, olds)]
    if (heir === to && origin === from) {
      const [come, gone] = [show(without(to, from)), show(without(from, to))]
      const cause = (gone && ` away from ${gone}`) + (come && ` to ${come}`)
      return `inside the group of ${show(to)}, copies move${cause || ' to fit its weights, zones and number of replicas'}`
    }
    if (from.length > 0 && closest(heir, olds) !== from)
      return `the group of ${show(from)} dissolves`
    if (closest(origin, news) === to)
      return 'whole partitions move between groups to even out the load'
    const split = origin.length === 0 ? '' : `the group of ${show(origin)} splits, and `
    return `${split}a new group of ${show(to)} takes its share`
  }

  const reasons = after.replicas.flatMap((now, partition) => {
    const was = before.replicas[partition] ?? []
    const regions = new Set([...without(now, was), ...without(was, now)].map(regionOf))
    return [...regions].map((region) => {
      const isLocal = (id: string) => regionOf(id) === region
      return explain(closest(was.filter(isLocal), olds), closest(now.filter(isLocal), news))
    })
  })
  return [...Map.groupBy(reasons, (reason) => reason)].map(
    ([reason, { length }]) => `${amount(length, 'partition')}: ${reason}`
  )
}

/** Returns the group that has the most of these members, or an empty one if none has any. */
function closest(ids: Group, groups: readonly Group[]): Group {
  return maxBy([[], ...groups], (group) => -without(ids, group).length)
}

function without(ids: Group, others: Group): Group {
  return ids.filter((id) => !others.includes(id))
}
