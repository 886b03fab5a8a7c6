import { assert } from '../../core/assert.ts'
import { hash64 } from '../../core/hash.ts'
import { idsOf, mapById, sumOf } from '../../core/lists.ts'
import { type Claimant, tieBreaker } from './claimant.ts'
import type { ReplicaTable } from './copysets.ts'
import type { MemberShare, SpreadRule } from './shares.ts'

interface Holder extends MemberShare {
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

/** A chain of members, each of which passes one copy to the next. It is linked from its end. */
interface Path {
  readonly end: Holder
  /** The number of moves that it adds. */
  readonly cost: number
  readonly rest: Path | null
  /** The copy that `end` receives. Null if it only gives up the rounding up of its quota. */
  readonly partition: Partition | null
}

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
  for (let cost = 0; holders.some(hasSurplus); ) {
    const path = cheapestPath(holders, rule, cost)
    if (cost === 0 && path.cost > 0) {
      moveDirectly(shuffled, holders, rule)
      cost = 1
    } else {
      follow(path)
      cost = path.cost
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
  return table.map((ids) => ids.flatMap((id) => byId.get(id) ?? []))
}

const surplusOf = ({ held, quota }: Holder) => held.size - quota
const costOfPath = (path?: Path | null) => path?.cost ?? Infinity
const hasSurplus = (holder: Holder) => surplusOf(holder) > 0
const costOf = ({ before }: Partition, holder: Holder) => (before.includes(holder) ? 0 : 1)
const movesOf = (partition: Partition) => sumOf(partition.replicas, (one) => costOf(partition, one))
const without = ({ replicas }: Partition, holder: Holder) =>
  replicas.filter((one) => one !== holder)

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
  const rank = ({ held, share }: Holder) => (held.size > share ? 0 : held.size === 0 ? 1 : 2)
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
    const surplus = surplusOf(candidate) + tieBreaker(index, candidate.seed) / 2 ** 32
    if (surplus >= least || !rule.admits(others, candidate)) continue
    best = candidate
    least = surplus
  }
  return best
}

/** Follows the paths of one step, in rounds, so that a partition gets a second move only after all could get one. */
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
  const found: Path[] = []
  const reach = (path: Path) => {
    path.end.path = path
    queue.add(path)
    if (surplusOf(path.end) < 0 && path.cost < costOfPath(found[0])) found.unshift(path)
  }
  for (const end of holders.filter(hasSurplus)) reach({ end, cost: 0, rest: null, partition: null })
  for (const rest of queue) {
    const giver = rest.end
    if (giver.path !== rest) continue
    for (const end of giver.quota < giver.share ? holders : []) {
      if (end.quota > end.share && rest.cost < costOfPath(end.path))
        reach({ end, cost: rest.cost, rest, partition: null })
    }
    for (const partition of giver.held) {
      if (found[0]?.cost === costMin) return found[0]
      const others = without(partition, giver)
      const released = rest.cost - costOf(partition, giver)
      for (const end of holders) {
        const cost = released + costOf(partition, end)
        if (cost < costOfPath(end.path) && rule.admits(others, end))
          reach({ end, cost, rest, partition })
      }
    }
  }
  assert(found[0] !== undefined, 'the shares can be met')
  return found[0]
}

function follow(path: Path): void {
  for (let step = path; step.rest !== null; step = step.rest) {
    const { end, rest, partition } = step
    if (partition === null) {
      rest.end.quota++
      end.quota--
    } else assign(partition, [...without(partition, rest.end), end])
  }
}

function seedOf(name: string): number {
  return Buffer.from(hash64(Buffer.from(name))).readInt32BE()
}
