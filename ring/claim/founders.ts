import { Apportionment } from './apportion.ts'
import { takeShare } from './join.ts'
import { type PartitionLayout, spacingWanted } from './partition-layout.ts'

/**
 * Lays out the first ring. Equally many members of each zone are striped around it. The rest join one by one, because
 * striping unequal zones would spread the replicas unevenly.
 */
export function layFounders(layout: PartitionLayout, founders: readonly number[]): void {
  const zones = [...Map.groupBy(founders, (founder) => layout.zoneOf(founder)).values()]
  const sizes = zones.map((members) => members.length)
  const striped = Math.min(...sizes)
  const equalZones = zones.map((members) => members.slice(0, striped))
  stripe(layout, equalZones)
  const present = equalZones.flat()
  for (let rank = striped; rank < Math.max(...sizes); rank++) {
    for (const next of zones.flatMap((members) => members.slice(rank, rank + 1))) {
      takeShare(layout, present, next)
      present.push(next)
    }
  }
}

/** Assigns partitions round-robin to the zones, and within each zone to its members. */
function stripe(layout: PartitionLayout, zones: readonly (readonly number[])[]): void {
  const partitions = layout.owners.length
  const quotas = quotasOf(layout, zones.flat())
  const rotation = new RoundRobin(
    zones.map((members) => new RoundRobin(members, (member) => quotas[member] ?? 0)),
    (members) => members.total
  )
  for (let partition = 0; partition < partitions; partition++) {
    layout.assign(partition, rotation.next().next())
  }
  shuffle(layout, zones.length, spacingOf(zones.flat().length, zones.length))
}

const shuffleRounds = 8
const spacingMin = 3

/** A spacing below that of a strict stripe, which leaves room for swaps. */
function spacingOf(members: number, zones: number): number {
  return Math.min(spacingWanted, Math.max(members - 2 * zones, zones, spacingMin))
}

/**
 * Swaps neighbours within a zone, keeping the partitions of one owner `spacing` apart. In a strict stripe, a
 * member would share all its partitions with the same few peers.
 */
function shuffle(layout: PartitionLayout, zones: number, spacing: number): void {
  const partitions = layout.owners.length
  for (let step = 0; step < shuffleRounds * partitions; step++) {
    const here = step % partitions
    const mine = layout.ownerOf(here)
    const there = (here + zones) % partitions
    const theirs = layout.ownerOf(there)
    if (layout.zoneOf(mine) !== layout.zoneOf(theirs) || layout.tieBreaker(step, mine) % 2 === 0)
      continue
    layout.assign(here, theirs)
    layout.assign(there, mine)
    if (layout.spacing(here) < spacing || layout.spacing(there) < spacing) {
      layout.assign(here, mine)
      layout.assign(there, theirs)
    }
  }
}

function quotasOf(layout: PartitionLayout, members: readonly number[]): Int32Array {
  const quotas = new Int32Array(layout.claimants.length)
  const seats = Apportionment.gains(layout, members, layout.owners.length)
  for (const member of members) {
    while (seats.allows(member)) {
      seats.use(member)
      quotas[member] = (quotas[member] ?? 0) + 1
    }
  }
  return quotas
}

/**
 * Smooth weighted round robin, as in nginx. All credits return to zero after `total` steps, so the end of the ring
 * joins its start without a seam.
 */
class RoundRobin<Item> {
  readonly total: number
  readonly #entries: { readonly item: Item; readonly share: number; credit: number }[]

  constructor(items: readonly Item[], shareOf: (item: Item) => number) {
    this.#entries = items.map((item) => ({ item, share: shareOf(item), credit: 0 }))
    this.total = this.#entries.reduce((sum, { share }) => sum + share, 0)
  }

  next(): Item {
    for (const entry of this.#entries) entry.credit += entry.share
    const served = this.#entries.reduce((best, one) => (one.credit > best.credit ? one : best))
    served.credit -= this.total
    return served.item
  }
}
