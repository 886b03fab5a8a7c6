/**
 * Copysets, after Cidon et al., 2013. The members of a region form small groups, and all replicas of a partition lie in one
 * group. See docs/internals/groups.md.
 */

import { distinct, sumOf } from '../../core/lists.ts'
import { maxBy } from '../../core/order.ts'
import { type Claimant, tieFraction } from './claimant.ts'
import { type SpreadRule, weightOf } from './shares.ts'

/** The replicas of each partition. */
export type ReplicaTable = readonly (readonly string[])[]

type Group = readonly Claimant[]

/** A group and the partitions that it holds. */
interface Home {
  readonly members: Group
  readonly partitions: Set<number>
}

/** Groups are merged if they would make the fullest member this much fuller than a single group does. */
const imbalanceMax = 1.05

/** Returns the groups of a table, each as sorted ids. Two members are in one group if shared partitions link them. */
export function copysetsOf(table: ReplicaTable): string[][] {
  const groups = new Map<string, string[]>()
  for (const ids of table) {
    const linked = distinct(ids.map((id) => groups.get(id) ?? [id])).flat()
    for (const id of linked) groups.set(id, linked)
  }
  return [...new Set(groups.values())].map((ids) => ids.sort()).sort()
}

/**
 * Divides the members of one region into groups. A group is *whole* if it can hold a partition within the rule, and *broken*
 * otherwise. Its *capacity* is the number of partitions that it carries at a given load of its fullest member.
 */
export class Grouping {
  readonly #rule: SpreadRule
  readonly #capacities = new Map<Group, number>()

  constructor(rule: SpreadRule) {
    this.#rule = rule
  }

  /** Returns whole groups that differ little from the former ones. A new member comes as a group of its own. */
  regroup(former: readonly Group[]): Group[] {
    const goal = this.#capacityOf(former.flat()) / imbalanceMax
    let groups = former.filter((group) => this.#capacityOf(group) > 0)
    let broken = former.filter((group) => !groups.includes(group))
    // The members without a group form as many groups as they can, and the rest join one.
    for (;;) {
      const formed = this.#pick(inPickingOrder(broken))
      if (formed === null) break
      groups.push(formed)
      broken = without(broken, formed)
    }
    for (const group of broken) groups = this.#best(this.#waysToMend(groups, group))
    while (this.#totalCapacity(groups) < goal) groups = this.#improve(groups)
    return this.#split(groups, goal)
  }

  /** Gives each group partitions in proportion to its capacity. A partition stays where most of its copies are, if it can. */
  assign(table: ReplicaTable, groups: readonly Group[]): Home[] {
    const homes = groups.map((members): Home => ({ members, partitions: new Set() }))
    const homeOf = new Map(homes.flatMap((home) => home.members.map(({ id }) => [id, home])))
    const copiesIn = (home: Home, partition: number) =>
      (table[partition] ?? []).filter((id) => homeOf.get(id) === home).length
    const loadOf = ({ members, partitions }: Home) => partitions.size / this.#capacityOf(members)
    const loadWithOneMore = ({ members, partitions }: Home) =>
      (partitions.size + 1) / this.#capacityOf(members)
    const emptiest = () =>
      homes.reduce((best, home) => (loadWithOneMore(home) < loadWithOneMore(best) ? home : best))
    for (const [partition, ids] of table.entries()) {
      // The emptiest group comes first, so that it wins a tie.
      const holders = ids.map((id) => homeOf.get(id)).filter((home) => home !== undefined)
      const candidates = [emptiest(), ...holders]
      maxBy(candidates, (home) => copiesIn(home, partition)).partitions.add(partition)
    }
    // The fullest group passes partitions to the emptiest for as long as that evens out the load.
    for (;;) {
      const giver = maxBy(homes, loadOf)
      const taker = emptiest()
      if (loadWithOneMore(taker) >= loadOf(giver)) return homes
      const copiesSaved = (one: number) => copiesIn(taker, one) - copiesIn(giver, one)
      const moved = maxBy([...giver.partitions], (one) => copiesSaved(one) + tieFraction(one, 0))
      giver.partitions.delete(moved)
      taker.partitions.add(moved)
    }
  }

  /**
   * Lists the ways to mend a broken group. It may join any whole group, and the smallest is listed first. Or it may take
   * members that the whole groups can spare.
   */
  #waysToMend(groups: readonly Group[], broken: Group): Group[][] {
    const bySize = groups.toSorted((a, b) => a.length - b.length)
    const merged = bySize.map((group, at) => bySize.with(at, [...group, ...broken]))
    const picked = this.#pick([...broken, ...bySize.flat().reverse()], groups)
    if (picked === null) return merged
    return [...merged, [...without(groups, picked), distinct([...broken, ...picked])]]
  }

  /** Moves a spare member out of the group that wastes the most weight. If that gains nothing, it merges the group. */
  #improve(groups: readonly Group[]): Group[] {
    const wasteOf = (group: Group) =>
      sumOf(group, weightOf) - this.#rule.copies * this.#capacityOf(group)
    const [worst = [], ...others] = groups.toSorted((a, b) => wasteOf(b) - wasteOf(a))
    const moves = worst.flatMap((member) => {
      const rest = without([worst], [member])
      return this.#totalCapacity(rest) > 0 ? this.#waysToMend([...rest, ...others], [member]) : []
    })
    const moved = this.#best([[...groups], ...moves])
    if (this.#totalCapacity(moved) > this.#totalCapacity(groups)) return moved
    return this.#best(others.map((group, at) => others.with(at, [...group, ...worst])))
  }

  /** Splits the heaviest or the lightest members off a group, as long as the total capacity stays at the goal. */
  #split(groups: Group[], goal: number): Group[] {
    for (const group of groups) {
      const ordered = inPickingOrder(group.map((member) => [member]))
      for (const candidates of [ordered, ordered.toReversed()]) {
        const picked = this.#pick(candidates, [group])
        if (picked === null) continue
        const split = [...without(groups, picked), picked]
        if (this.#totalCapacity(split) >= goal) return this.#split(split, goal)
      }
    }
    return groups
  }

  /** Picks the first candidates that make a whole group and leave the `donors` whole. Returns null if there are too few. */
  #pick(candidates: Group, donors: readonly Group[] = []): Group | null {
    const picked: Claimant[] = []
    for (const candidate of candidates) {
      if (!this.#rule.admits(picked, candidate)) continue
      const donor = donors.find((group) => group.includes(candidate))
      const breaksDonor =
        donor !== undefined && this.#totalCapacity(without([donor], [...picked, candidate])) === 0
      if (breaksDonor) continue
      picked.push(candidate)
      if (picked.length === this.#rule.copies) return picked
    }
    return null
  }

  /** Returns the first grouping with the greatest capacity. */
  #best(groupings: readonly Group[][]): Group[] {
    return maxBy(groupings, (groups) => this.#totalCapacity(groups))
  }

  /** Adds up the capacities of the groups. The sum is rounded, so that equal groupings tie in spite of floating-point errors. */
  #totalCapacity(groups: readonly Group[]): number {
    return Math.fround(sumOf(groups, this.#capacityOf))
  }

  /** The capacity of a group, which is 0 if it is broken. */
  readonly #capacityOf = (group: Group): number =>
    this.#capacities.getOrInsertComputed(group, () => this.#rule.capacityOf(group))
}

/**
 * Orders members for new groups. Those that have shared partitions stay together, and so do those of equal weight. Crowded
 * zones and hosts come first, because what is left of them at the end cannot form a group.
 */
function inPickingOrder(groups: readonly Group[]): Group {
  const all = groups.flat()
  const zones = Map.groupBy(all, ({ zone }) => zone)
  const hosts = Map.groupBy(all, ({ host }) => host)
  // The first member stands for its group.
  const ranked = groups.flatMap((group) => {
    const [first] = group
    if (first === undefined) return []
    const crowd = (zones.get(first.zone) ?? []).length + (hosts.get(first.host) ?? []).length
    return { group, weight: first.weight, crowd }
  })
  return ranked
    .sort((a, b) => b.group.length - a.group.length || b.weight - a.weight || b.crowd - a.crowd)
    .flatMap(({ group }) => group)
}

/** Removes members from their groups, and drops the groups that become empty. The other groups stay the same objects. */
function without(groups: readonly Group[], members: Group): Group[] {
  return groups.flatMap((group) => {
    const rest = group.filter((member) => !members.includes(member))
    return rest.length === 0 ? [] : [rest.length < group.length ? rest : group]
  })
}
