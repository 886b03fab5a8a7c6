import { assert } from '../../core/assert.ts'
import { hash64 } from '../../core/hash.ts'
import { idsOf, mapById, sumOf } from '../../core/lists.ts'
import { type Claimant, tieBreaker, tieFraction } from './claimant.ts'
import type { ReplicaTable } from './copysets.ts'
import type { MemberShare, SpreadRule } from './shares.ts'

/** A member while its copies are being placed. */
interface Holder extends MemberShare {
  /** A hash of the member's id, which breaks ties. */
  readonly seed: number
  readonly held: Set<Partition>
  /** The floor or the ceiling of the share. The quotas add up to the number of all copies. */
  quota: number
  /** The cheapest path to this member that the current search has found. */
  path: Path | null
}

interface Partition {
  readonly index: number
  /** The members that have the data. A copy on any other member is a move. */
  readonly before: readonly Holder[]
  replicas: readonly Holder[]
}

/** A chain of members, each of which passes its surplus to the next. It is linked from its end. */
interface Path {
  readonly end: Holder
  /** The number of moves that the whole path adds. */
  readonly cost: number
  /** Null if the path begins at `end`. */
  readonly lastStep: Step | null
}

/**
 * One link of a path. Either the end of `from` gives a copy to the next member, or it keeps the copy and takes over the
 * rounding up of that member's quota.
 */
type Step =
  | { readonly kind: 'copy'; readonly from: Path; readonly partition: Partition }
  | { readonly kind: 'quota'; readonly from: Path }

/**
 * Gives every member its share, rounded, with the fewest moves. This is a minimum-cost flow, solved by successive
 * shortest paths: start from a valid table with the fewest moves, then always pass a surplus on in the cheapest way.
 * Any other order can leave a cycle of negative cost, on which the search would not end.
 */
export function place(
  previous: ReplicaTable,
  rule: SpreadRule,
  shares: readonly MemberShare[]
): string[][] {
  const holders = shares.map(
    (share): Holder => ({
      ...share,
      seed: seedOf(share.id),
      held: new Set(),
      quota: 0,
      path: null
    })
  )
  const partitions = partOf(previous, holders).map(
    (before, index): Partition => ({ index, before, replicas: [] })
  )
  // Each change has its own order. With a fixed one, all joiners would meet in the same partitions.
  const seed = seedOf(idsOf(holders).join())
  const shuffled = partitions.toSorted(
    (a, b) => tieBreaker(a.index, seed) - tieBreaker(b.index, seed)
  )
  for (const partition of shuffled) assign(partition, partition.before)
  setQuotas(holders, rule.copies * partitions.length)
  for (const partition of shuffled) makeValid(partition, holders, rule)
  // The costs of successive shortest paths never fall, so a search can stop at a path as cheap as the previous one.
  let costMin = 0
  while (holders.some(hasSurplus)) {
    const path = cheapestPath(holders, rule, costMin)
    if (costMin === 0 && path.cost > 0) {
      // No free path is left. Most of the others are a single move, and those need no search.
      moveDirectly(shuffled, holders, rule)
      costMin = 1
    } else {
      follow(path)
      costMin = path.cost
    }
  }
  return partitions.map(({ replicas }) => idsOf(replicas))
}

/** Looks up the ids of a table among some members, and leaves out the others. */
export function partOf<Member extends Claimant>(
  table: ReplicaTable,
  members: readonly Member[]
): Member[][] {
  const byId = mapById(members)
  return table.map((ids) => ids.map((id) => byId.get(id)).filter((member) => member !== undefined))
}

/** The number of copies that a member has beyond its quota. It is negative if the member lacks some. */
function surplusOf({ held, quota }: Holder): number {
  return held.size - quota
}

function hasSurplus(holder: Holder): boolean {
  return surplusOf(holder) > 0
}

/** The number of moves that a copy on this member costs: none if the member has the data already. */
function costOf({ before }: Partition, holder: Holder): number {
  return before.includes(holder) ? 0 : 1
}

function movesOf(partition: Partition): number {
  return sumOf(partition.replicas, (holder) => costOf(partition, holder))
}

/** The replicas of the partition other than this one. */
function without({ replicas }: Partition, holder: Holder): Holder[] {
  return replicas.filter((one) => one !== holder)
}

function assign(partition: Partition, replicas: readonly Holder[]): void {
  for (const { held } of partition.replicas) held.delete(partition)
  for (const { held } of replicas) held.add(partition)
  partition.replicas = replicas
}

/**
 * Rounds each share to a quota. It rounds up first for the members that already hold that many copies, then for the
 * joiners. The search may revise this.
 */
function setQuotas(holders: readonly Holder[], copies: number): void {
  const rank = ({ held, share }: Holder) => {
    if (held.size > share) return 0
    const isJoiner = held.size === 0
    return isJoiner ? 1 : 2
  }
  let spare = copies - sumOf(holders, ({ share }) => Math.floor(share))
  for (const holder of holders.toSorted((a, b) => rank(a) - rank(b))) {
    holder.quota = spare > 0 ? Math.ceil(holder.share) : Math.floor(holder.share)
    spare -= holder.quota - Math.floor(holder.share)
  }
}

/** Keeps as many replicas as the rule allows, and fills the vacancies. */
function makeValid(partition: Partition, holders: readonly Holder[], rule: SpreadRule): void {
  const chosen: Holder[] = []
  while (chosen.length < rule.copies) {
    const next =
      neediest(partition, partition.before, chosen, rule) ??
      neediest(partition, holders, chosen, rule)
    assert(next !== null, 'the rule admits a member to every vacancy')
    chosen.push(next)
  }
  assign(partition, chosen)
}

/**
 * Returns the candidate furthest below its quota that may join `others`. A hash breaks ties, so that a member shares
 * its partitions evenly with the others of its group. The result is null if the rule admits no candidate.
 */
function neediest(
  { index }: Partition,
  candidates: readonly Holder[],
  others: readonly Holder[],
  rule: SpreadRule
): Holder | null {
  let best: Holder | null = null
  let least = Infinity
  for (const candidate of candidates) {
    const surplus = surplusOf(candidate) + tieFraction(index, candidate.seed)
    if (surplus >= least || !rule.admits(others, candidate)) continue
    best = candidate
    least = surplus
  }
  return best
}

/**
 * Moves copies straight from members above their quota to members below it. It works in rounds, so that a partition gets
 * its second move only after every partition could get one.
 */
function moveDirectly(
  partitions: readonly Partition[],
  holders: readonly Holder[],
  rule: SpreadRule
): void {
  const takers = holders.filter((holder) => surplusOf(holder) < 0)
  for (let round = 0; round < rule.copies; round++) {
    for (const partition of partitions) {
      const givers = partition.replicas.filter(hasSurplus)
      if (givers.length === 0 || movesOf(partition) > round) continue
      for (const giver of givers.sort((a, b) => surplusOf(b) - surplusOf(a))) {
        const others = without(partition, giver)
        const taker = neediest(partition, takers, others, rule)
        if (taker === null || surplusOf(taker) >= 0) continue
        assign(partition, [...others, taker])
        break
      }
    }
  }
}

/**
 * Finds the cheapest path from a member above its quota to one below it, by Bellman-Ford. No path costs less than
 * `costMin`.
 */
function cheapestPath(holders: readonly Holder[], rule: SpreadRule, costMin: number): Path {
  for (const holder of holders) holder.path = null
  const queue = new Set<Path>()
  const search: { best: Path | null } = { best: null }
  const reach = (path: Path) => {
    path.end.path = path
    queue.add(path)
    if (surplusOf(path.end) < 0 && isCheaper(path.cost, search.best)) search.best = path
  }
  for (const end of holders.filter(hasSurplus)) reach({ end, cost: 0, lastStep: null })
  for (const from of queue) {
    const giver = from.end
    // A cheaper path to this member has been found since this one was queued.
    if (giver.path !== from) continue
    if (giver.quota < giver.share) {
      for (const end of holders) {
        if (end.quota <= end.share || !isCheaper(from.cost, end.path)) continue
        reach({ end, cost: from.cost, lastStep: { kind: 'quota', from } })
      }
    }
    for (const partition of giver.held) {
      if (search.best?.cost === costMin) return search.best
      const others = without(partition, giver)
      const costWithoutGiver = from.cost - costOf(partition, giver)
      for (const end of holders) {
        const cost = costWithoutGiver + costOf(partition, end)
        if (!isCheaper(cost, end.path) || !rule.admits(others, end)) continue
        reach({ end, cost, lastStep: { kind: 'copy', from, partition } })
      }
    }
  }
  assert(search.best !== null, 'the shares can be met')
  return search.best
}

function isCheaper(cost: number, known: Path | null): boolean {
  return known === null || cost < known.cost
}

/** Passes one surplus copy along the path. */
function follow(path: Path): void {
  for (let rest = path; rest.lastStep !== null; rest = rest.lastStep.from) {
    const { end: taker, lastStep: step } = rest
    const giver = step.from.end
    if (step.kind === 'copy') {
      assign(step.partition, [...without(step.partition, giver), taker])
    } else {
      giver.quota++
      taker.quota--
    }
  }
}

function seedOf(name: string): number {
  return Buffer.from(hash64(Buffer.from(name))).readInt32BE()
}
