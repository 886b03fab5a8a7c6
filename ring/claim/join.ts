import { Apportionment } from './apportion.ts'
import { type PartitionLayout, unowned } from './partition-layout.ts'

/** Moves a fair share of the partitions to a founder that was not striped, greedily by the least added crowding. */
export function takeShare(
  layout: PartitionLayout,
  present: readonly number[],
  joiner: number
): void {
  layout.spaceFor([...present, joiner])
  const seats = Apportionment.losses(layout, present, joiner)
  const costs = Float64Array.from(layout.owners, (_, partition) =>
    takingCost(layout, partition, joiner)
  )
  for (let remaining = seats.total; remaining > 0; remaining--) {
    const taken = cheapest(layout, seats, costs, joiner)
    seats.use(layout.ownerOf(taken))
    layout.assign(taken, joiner)
    for (const near of layout.neighbours(taken)) costs[near] = takingCost(layout, near, joiner)
  }
}

function takingCost(layout: PartitionLayout, partition: number, joiner: number): number {
  const owner = layout.ownerOf(partition)
  return layout.crowding(partition, joiner) - layout.crowding(partition, owner)
}

function cheapest(
  layout: PartitionLayout,
  seats: Apportionment,
  costs: Float64Array,
  joiner: number
): number {
  let best = unowned
  let bestCost = Number.POSITIVE_INFINITY
  let bestTieBreaker = 0
  for (let partition = 0; partition < costs.length; partition++) {
    const cost = costs[partition] ?? Number.POSITIVE_INFINITY
    if (cost > bestCost || !seats.allows(layout.ownerOf(partition))) continue
    const tieBreaker = layout.tieBreaker(partition, joiner)
    if (cost === bestCost && tieBreaker >= bestTieBreaker) continue
    best = partition
    bestCost = cost
    bestTieBreaker = tieBreaker
  }
  return best
}
