import type { Claimant } from './claim/claimant.ts'

/**
 * Returns Dynamo's preference list for each partition: the members clockwise from its owner, each
 * zone once before any zone twice. The first N are replicas, the rest fallbacks.
 */
export function preferenceLists(
  owners: readonly string[],
  members: readonly Claimant[]
): string[][] {
  const clockwise = [...members]
  const stepBackTo = (owner: string) => {
    const at = clockwise.findIndex(({ id }) => id === owner)
    clockwise.unshift(...clockwise.splice(at, 1))
    return clockwise
  }
  const backwards = owners.toReversed()
  // The first lap establishes the order that follows the last partition.
  for (const owner of backwards) stepBackTo(owner)
  return backwards.map((owner) => interleaveZones(stepBackTo(owner))).reverse()
}

/** Lists the first member of each zone, then the second of each, and so on. */
function interleaveZones(members: readonly Claimant[]): string[] {
  const rounds: string[][] = []
  const seen = new Map<string, number>()
  for (const { id, zone } of members) {
    const round = seen.get(zone) ?? 0
    seen.set(zone, round + 1)
    rounds[round] ??= []
    rounds[round].push(id)
  }
  return rounds.flat()
}
