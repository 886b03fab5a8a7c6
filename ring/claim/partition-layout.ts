import { type Claimant, seedOf, tieBreaker } from './claimant.ts'

export const unowned = -1

/** The distance beyond which two partitions of one owner do not crowd each other. */
export const spacingWanted = 8

/**
 * The cost of two partitions that share an owner or a zone, by their distance. It falls so steeply that one layout
 * serves every replication factor up to `spacingWanted`.
 */
const crowdingAtDistance = Float64Array.from({ length: spacingWanted + 1 }, (_, distance) =>
  distance === 0 ? 0 : 4 ** (spacingWanted - distance)
)

/**
 * The owners of the partitions while a claim is computed. Claimants and partitions are indexes.
 *
 * Invariant: counts[c] is the number of partitions whose owner is c.
 */
export class PartitionLayout {
  readonly claimants: readonly Claimant[]
  readonly owners: Int32Array
  readonly counts: Int32Array
  readonly #zones: Int32Array
  readonly #seeds: Int32Array
  readonly #reach: number
  /** Partitions of one zone should be as far apart as there are zones. */
  #zoneReach = 0

  constructor(claimants: readonly Claimant[], partitions: number) {
    this.claimants = claimants
    this.owners = new Int32Array(partitions).fill(unowned)
    this.counts = new Int32Array(claimants.length)
    const zones = claimants.map(({ zone }) => zone)
    this.#zones = Int32Array.from(zones, (zone) => zones.indexOf(zone))
    this.#seeds = Int32Array.from(claimants, ({ id }) => seedOf(id))
    this.#reach = Math.min(spacingWanted, Math.floor((partitions - 1) / 2))
  }

  weightOf(claimant: number): number {
    return this.claimants[claimant]?.weight ?? 1
  }

  zoneOf(claimant: number): number {
    return this.#zones[claimant] ?? 0
  }

  ownerOf(partition: number): number {
    return this.owners[partition] ?? unowned
  }

  /** The partitions whose crowding depends on this one, the nearest first. */
  neighbours(partition: number): readonly number[] {
    const { length } = this.owners
    const near: number[] = []
    for (let distance = 1; distance <= this.#reach; distance++) {
      near.push((partition + distance) % length, (partition - distance + length) % length)
    }
    return near
  }

  assign(partition: number, claimant: number): void {
    const before = this.ownerOf(partition)
    if (before !== unowned) this.counts[before] = (this.counts[before] ?? 0) - 1
    this.counts[claimant] = (this.counts[claimant] ?? 0) + 1
    this.owners[partition] = claimant
  }

  /** Sets the zone spacing for this set of members. */
  spaceFor(present: readonly number[]): void {
    const zones = new Set(present.map((claimant) => this.zoneOf(claimant)))
    this.#zoneReach = Math.min(zones.size - 1, this.#reach)
  }

  /** The cost of giving `partition` to `claimant`. */
  crowding(partition: number, claimant: number): number {
    const { owners } = this
    const zone = this.#zones[claimant]
    const last = owners.length - 1
    let cost = 0
    let left = partition
    let right = partition
    for (let distance = 1; distance <= this.#reach; distance++) {
      left = left === 0 ? last : left - 1
      right = right === last ? 0 : right + 1
      const toLeft = owners[left] ?? unowned
      const toRight = owners[right] ?? unowned
      let pairs = (toLeft === claimant ? 1 : 0) + (toRight === claimant ? 1 : 0)
      if (distance <= this.#zoneReach) {
        pairs += (this.#zones[toLeft] === zone ? 1 : 0) + (this.#zones[toRight] === zone ? 1 : 0)
      }
      if (pairs !== 0) cost += pairs * (crowdingAtDistance[distance] ?? 0)
    }
    return cost
  }

  /** The distance to the nearest partition of the same owner, up to the reach plus one. */
  spacing(partition: number): number {
    const owner = this.ownerOf(partition)
    const nearest = this.neighbours(partition).findIndex((near) => this.ownerOf(near) === owner)
    return nearest === -1 ? this.#reach + 1 : Math.floor(nearest / 2) + 1
  }

  /** A pseudo-random number that is the same on every node. */
  tieBreaker(partition: number, claimant: number): number {
    return tieBreaker(partition, this.#seeds[claimant] ?? 0)
  }
}
