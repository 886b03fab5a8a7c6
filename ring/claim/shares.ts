import { sumOf } from '../../core/sum.ts'
import type { Claimant } from './claimant.ts'

/** A member and the number of copies it should hold. */
export interface MemberShare {
  readonly id: string
  readonly host: string
  /** The index of its zone. */
  readonly zone: number
  /** The number of copies, not rounded. */
  readonly share: number
}

/** The members of one host. */
type Host = readonly Claimant[]

/**
 * Spreads the replicas of a partition: at most one is on a host, and the zones hold them as evenly as their numbers of
 * hosts allow.
 */
export class SpreadRule {
  /** The number of replicas of a partition. */
  readonly copies: number
  readonly #zones: readonly (readonly Host[])[]
  /** Every zone holds this many replicas, or one on each of its hosts if it has fewer. */
  readonly #base: number
  /** The number of zones that hold one replica more. */
  readonly #extra: number

  /** A host counts for the zone of its first member. */
  constructor(members: readonly Claimant[], n: number) {
    const hosts = [...Map.groupBy(members, ({ host }) => host).values()]
    this.copies = Math.min(n, hosts.length)
    this.#zones = [...Map.groupBy(hosts, ([first]) => first?.zone).values()]
    const heldAt = (level: number) => sumOf(this.#zones, ({ length }) => Math.min(length, level))
    let base = 0
    while (heldAt(base + 1) < this.copies) base++
    this.#base = base
    this.#extra = this.copies - heldAt(base)
  }

  /** Whether `member` can be added to these replicas of one partition. */
  admits(replicas: readonly MemberShare[], member: MemberShare): boolean {
    return !replicas.some(({ host }) => host === member.host) && this.hasRoom(replicas, member.zone)
  }

  hasRoom(replicas: readonly MemberShare[], zone: number): boolean {
    const inZone = countIn(replicas, zone)
    if (inZone !== this.#base) return inZone < this.#base
    let inFullZones = 0
    for (const one of replicas) if (countIn(replicas, one.zone) > this.#base) inFullZones++
    return inFullZones < this.#extra * (this.#base + 1)
  }

  /**
   * Divides all copies by weight, within the rule. The members of a host divide their weights among them, so the number
   * of its processes does not change what a host holds. `limits` caps the copies of some members, unless the rest cannot
   * make up for that.
   */
  shares(partitions: number, limits: ReadonlyMap<string, number> = new Map()): MemberShare[] {
    // A rate is the number of copies for each unit of weight.
    const ofMember = ({ id, weight }: Claimant, { length }: Host, rate: number) =>
      Math.min(limits.get(id) ?? partitions, (rate * weight) / length)
    const ofMembers = (host: Host, rate: number) =>
      sumOf(host, (member) => ofMember(member, host, rate))
    const ofHost = (host: Host, rate: number) => Math.min(partitions, ofMembers(host, rate))
    const ofHosts = (zone: readonly Host[], rate: number) =>
      sumOf(zone, (host) => ofHost(host, rate))
    const ofZone = (zone: readonly Host[], rate: number) => {
      const least = Math.min(zone.length, this.#base) * partitions
      return Math.max(least, Math.min(ofHosts(zone, rate), (this.#base + 1) * partitions))
    }
    const ofAll = (rate: number) => sumOf(this.#zones, (zone) => ofZone(zone, rate))
    const rateMax = partitions * Math.max(...this.#zones.flat().map(({ length }) => length))
    const commonRate = solve(ofAll, this.copies * partitions, rateMax)
    const shares = this.#zones.flatMap((hosts, zone) => {
      const zoneRate = solve((at) => ofHosts(hosts, at), ofZone(hosts, commonRate), rateMax)
      return hosts.flatMap((host) => {
        const rate = solve((at) => ofMembers(host, at), ofHost(host, zoneRate), rateMax)
        return host.map((member) => {
          const share = snap(ofMember(member, host, rate))
          return { id: member.id, host: member.host, zone, share }
        })
      })
    })
    const isShort = snap(sumOf(shares, ({ share }) => share)) < this.copies * partitions
    return isShort && limits.size > 0 ? this.shares(partitions) : shares
  }
}

function countIn(replicas: readonly MemberShare[], zone: number): number {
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
