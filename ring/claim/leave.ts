import { Apportionment } from './apportion.ts'
import { type PartitionLayout, unowned } from './partition-layout.ts'

/** The best recipient of a partition. `regret` is the extra cost of the second best. */
interface Choice {
  readonly partition: number
  readonly recipient: number
  readonly regret: number
}

/**
 * Distributes a leaver's partitions so that the shares are even again. Each partition goes where it adds the least
 * crowding, the one with the greatest regret first.
 */
export function handOver(
  layout: PartitionLayout,
  recipients: readonly number[],
  leaver: number
): void {
  const orphans = new Set([...layout.owners.keys()].filter((at) => layout.ownerOf(at) === leaver))
  for (const partition of orphans) layout.assign(partition, unowned)
  if (recipients.length === 0) return
  layout.spaceFor(recipients)
  const seats = Apportionment.gains(layout, recipients, orphans.size)
  const choices = new Map<number, Choice>()
  while (orphans.size > 0) {
    for (const partition of orphans) {
      if (!choices.has(partition))
        choices.set(partition, choose(layout, recipients, seats, partition))
    }
    const { partition, recipient } = [...choices.values()].reduce(moreUrgent)
    layout.assign(partition, recipient)
    seats.use(recipient)
    orphans.delete(partition)
    choices.delete(partition)
    for (const near of layout.neighbours(partition)) choices.delete(near)
    // A recipient with a full share drops out of all cached choices.
    if (!seats.allows(recipient)) choices.clear()
  }
}

function choose(
  layout: PartitionLayout,
  recipients: readonly number[],
  seats: Apportionment,
  partition: number
): Choice {
  let best = unowned
  let bestCost = Number.POSITIVE_INFINITY
  let secondCost = Number.POSITIVE_INFINITY
  for (const recipient of recipients) {
    if (!seats.allows(recipient)) continue
    const cost = layout.crowding(partition, recipient)
    const winsTie = layout.tieBreaker(partition, recipient) < layout.tieBreaker(partition, best)
    if (cost < bestCost || (cost === bestCost && winsTie)) {
      secondCost = bestCost
      bestCost = cost
      best = recipient
    } else if (cost < secondCost) {
      secondCost = cost
    }
  }
  const only = secondCost === Number.POSITIVE_INFINITY
  return { partition, recipient: best, regret: only ? 0 : secondCost - bestCost }
}

function moreUrgent(a: Choice, b: Choice): Choice {
  return (a.regret - b.regret || b.partition - a.partition) > 0 ? a : b
}
