import { sumOf } from '../../core/sum.ts'
import type { Claimant } from './claimant.ts'

/** A member and the number of copies it should hold. */
export interface Share {
  readonly id: string
  /** The index of its zone. */
  readonly zone: number
  /** The number of copies, not rounded. */
  readonly share: number
}

/** Spreads the replicas of a partition over the zones as evenly as the zones' sizes allow. */
export class ZoneRule {
  /** The number of replicas of a partition. */
  readonly copies: number
  readonly #zones: readonly (readonly Claimant[])[]
  /** Every zone holds this many replicas, or one on each of its members if it has fewer. */
  readonly #base: number
  /** The number of zones that hold one replica more. */
  readonly #extra: number

  constructor(members: readonly Claimant[], n: number) {
    this.copies = Math.min(n, members.length)
    this.#zones = [...Map.groupBy(members, ({ zone }) => zone).values()]
    const heldAt = (level: number) => sumOf(this.#zones, ({ length }) => Math.min(length, level))
    let base = 0
    while (heldAt(base + 1) < this.copies) base++
    this.#base = base
    this.#extra = this.copies - heldAt(base)
  }

  /** Whether `member` can be added to these replicas of one partition. */
  admits(replicas: readonly Share[], member: Share): boolean {
    return !replicas.includes(member) && this.hasRoom(replicas, member.zone)
  }

  hasRoom(replicas: readonly Share[], zone: number): boolean {
    const inZone = countIn(replicas, zone)
    if (inZone !== this.#base) return inZone < this.#base
    let inFullZones = 0
    for (const one of replicas) if (countIn(replicas, one.zone) > this.#base) inFullZones++
    return inFullZones < this.#extra * (this.#base + 1)
  }

  /**
   * Divides all copies by weight, within the rule and with at most one copy of a partition on a member. `limits` caps the
   * copies of some members, unless the rest cannot make up for that.
   */
  shares(partitions: number, limits: ReadonlyMap<string, number> = new Map()): Share[] {
    const ofMember = ({ id, weight }: Claimant, rate: number) =>
      Math.min(limits.get(id) ?? partitions, rate * weight)
    const ofMembers = (zone: readonly Claimant[], rate: number) =>
      sumOf(zone, (member) => ofMember(member, rate))
    const ofZone = (zone: readonly Claimant[], rate: number) => {
      const least = Math.min(zone.length, this.#base) * partitions
      return Math.max(least, Math.min(ofMembers(zone, rate), (this.#base + 1) * partitions))
    }
    const ofAll = (rate: number) => sumOf(this.#zones, (zone) => ofZone(zone, rate))
    const commonRate = solve(ofAll, this.copies * partitions, partitions)
    const shares = this.#zones.flatMap((members, zone) => {
      const rate = solve((at) => ofMembers(members, at), ofZone(members, commonRate), partitions)
      return members.map((member) => ({ id: member.id, zone, share: snap(ofMember(member, rate)) }))
    })
    const isShort = snap(sumOf(shares, ({ share }) => share)) < this.copies * partitions
    return isShort && limits.size > 0 ? this.shares(partitions) : shares
  }
}

function countIn(replicas: readonly Share[], zone: number): number {
  let count = 0
  for (const replica of replicas) if (replica.zone === zone) count++
  return count
}

/** Finds by bisection where a rising function reaches `goal`, between 0 and `most`. */
function solve(rising: (at: number) => number, goal: number, most: number): number {
  let at = most
  for (let step = most / 2; step > 1e-14; step /= 2) if (rising(at - step) >= goal) at -= step
  return at
}

/** Removes the floating-point error from a whole number. */
function snap(value: number): number {
  return Math.abs(value - Math.round(value)) < 1e-7 ? Math.round(value) : value
}
