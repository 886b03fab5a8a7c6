import type { Member } from '../member.ts'
import { layFounders } from './founders.ts'
import { takeShare } from './join.ts'
import { handOver } from './leave.ts'
import { PartitionLayout } from './partition-layout.ts'

/**
 * Returns the owner of each partition, or nothing if no member is left. Replays the history of the
 * ring: lays out the founders, then moves one fair share for each join and removal. `members` is
 * sorted by id. See docs/decisions/0001-ring-claim.md.
 */
export function claimPartitions(members: readonly Member[], partitions: number): readonly string[] {
  const layout = new PartitionLayout(members, partitions)
  const joins = Map.groupBy(members.keys(), (index) => members[index]?.joinedAt ?? 0)
  const removals = Map.groupBy(members.keys(), (index) => members[index]?.removedAt ?? 0)
  removals.delete(0)
  const changes = [...new Set([...joins.keys(), ...removals.keys()])].sort((a, b) => a - b)
  const present = new Set<number>()
  for (const change of changes) {
    // Joins come first, so that a replacement never empties the ring.
    const joiners = joins.get(change) ?? []
    const areFounders = present.size === 0
    if (areFounders) layFounders(layout, joiners)
    for (const joiner of joiners) {
      if (!areFounders) takeShare(layout, [...present], joiner)
      present.add(joiner)
    }
    for (const leaver of removals.get(change) ?? []) {
      present.delete(leaver)
      handOver(layout, [...present], leaver)
    }
  }
  return present.size === 0 ? [] : Array.from(layout.owners, (owner) => members[owner]?.id ?? '')
}
