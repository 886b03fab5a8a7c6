import { Apportionment } from './apportion.ts'
import { takeShare } from './join.ts'
import { type PartitionLayout, spacingWanted } from './partition-layout.ts'

/**
 * Lays the whole ring out from nothing for the members that were there first. As many of every zone as the smallest
 * zone has are striped around the ring; the others then take their shares one after another, because a stripe with a
 * zone in it twice gives some of that zone's members far more to replicate than others.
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

/** Zones take rotation, and within a zone its members do, everybody as often as its share of the partitions says. */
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

/** A stripe keeps the partitions of an owner as far apart as there are members; this leaves room to change places. */
function spacingOf(members: number, zones: number): number {
  return Math.min(spacingWanted, Math.max(members - 2 * zones, zones, spacingMin))
}

/**
 * Lets neighbours within a zone change places, as the tieBreaker decides, where partitions of one owner stay `spacing` apart.
 * In a strict stripe everybody has the same neighbours everywhere: when one of a few members leaves, nobody could take
 * its partitions without owning one close by, and all would do so in the same way.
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
 * Smooth weighted round robin, as nginx does it: every step raises each one's credit by its share, and the greatest
 * credit is served and pays the total. After `total` rotation everybody has been served exactly its share of times and all
 * credits are back at zero, so that the end of the ring meets its beginning as if it went on.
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
