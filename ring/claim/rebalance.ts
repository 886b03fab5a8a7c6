import { increaseCount } from '../../core/increase-count.ts'
import { compareById } from '../../core/order.ts'
import { sum } from '../../core/sum.ts'
import type { Replication } from '../replication.ts'
import type { Claimant } from './claimant.ts'
import { place } from './placement.ts'
import { type MemberShare, SpreadRule } from './shares.ts'

type Table = readonly (readonly string[])[]

/**
 * Returns the replicas of each partition after a change, the owner first. Moves as few copies as balance, zones and
 * hosts allow. `replacements` maps an old id to the id that takes over its copies. See docs/decisions/0001-ring-claim.md.
 *
 * `former` are the members of `previous`. If they all stay as they are, their copies are not evened out:
 * otherwise a replacement or a join would move more than its share.
 */
export function rebalance(
  previous: Table,
  next: { members: readonly Claimant[]; replication: Replication },
  replacements: ReadonlyMap<string, string> = new Map(),
  former: readonly Claimant[] = []
): string[][] {
  const members = next.members.toSorted(compareById)
  const successorOf = (id: string) => replacements.get(id) ?? id
  const renamed = previous.map((ids) => [...new Set(ids.map(successorOf))])
  const formerOf = (id: string) => former.find((member) => successorOf(member.id) === id)
  const isAsBefore = ({ id, host, zone, region, weight }: Claimant) => {
    const was = formerOf(id)
    if (was === undefined || was.region !== region) return false
    return was.id !== id || (was.host === host && was.zone === zone && was.weight === weight)
  }
  const copies = Map.groupBy(renamed.flat(), (id) => id)
  const regions = regionsOf(members, next.replication).map(({ local, n }) => {
    const rule = new SpreadRule(local, n)
    const kept = local.every(isAsBefore) ? keep(renamed, rule) : null
    if (kept !== null) return kept
    const old = local.filter(({ id }) => formerOf(id) !== undefined)
    const loads = new Map(old.map(({ id }) => [id, copies.get(id)?.length ?? 0]))
    const isFull = sum([...loads.values()]) === rule.copies * previous.length
    const isJoin = isFull && old.length < local.length && old.every(isAsBefore)
    return place(renamed, rule, rule.shares(previous.length, isJoin ? loads : undefined))
  })
  const table = renamed.map((before, partition) => {
    const after = regions.flatMap((region) => region[partition] ?? [])
    return [...new Set([...before.filter((id) => after.includes(id)), ...after])]
  })
  if (table.some((ids, partition) => ids.join() !== renamed[partition]?.join())) spreadOwners(table)
  return table
}

function regionsOf(members: readonly Claimant[], replication: Replication) {
  if ('n' in replication) return [{ local: members, n: replication.n }]
  return [...Map.groupBy(members, ({ region }) => region)].flatMap(([region, local]) => {
    const n = replication.regions.get(region)
    return n === undefined ? [] : [{ local, n }]
  })
}

/** Returns a region's part of the table, or null if it breaks the rule. */
function keep(table: Table, rule: SpreadRule): Table | null {
  const byId = new Map(rule.shares(table.length).map((share) => [share.id, share]))
  const local = table.map((ids) => ids.flatMap((id) => byId.get(id) ?? []))
  const isValid = (replicas: readonly MemberShare[]) =>
    replicas.length === rule.copies &&
    replicas.every((replica, at) => rule.admits(replicas.slice(0, at), replica))
  return local.every(isValid) ? local.map((replicas) => replicas.map(({ id }) => id)) : null
}

/** Reorders replicas until each member owns about the same fraction of its copies, by Webster's method. */
function spreadOwners(table: readonly string[][]): void {
  const held = Map.groupBy(table.flat(), (id) => id)
  const owned = new Map<string, number>()
  const fraction = (id: string, step: number) =>
    ((owned.get(id) ?? 0) + step / 2) / (held.get(id)?.length ?? 1)
  for (const [owner = ''] of table) increaseCount(owned, owner)
  for (let changed = true; changed; ) {
    changed = false
    for (const ids of table) {
      for (const [at, id] of ids.entries()) {
        const [owner = id] = ids
        if (fraction(id, 1) >= fraction(owner, -1)) continue
        increaseCount(owned, owner, -1)
        increaseCount(owned, id)
        ids[at] = owner
        ids[0] = id
        changed = true
      }
    }
  }
}
