import { splitBy, sumOf } from '../../core/lists.ts'
import type { Claimant } from './claimant.ts'

/** A member and the number of copies it should hold. */
export interface MemberShare extends Claimant {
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

  /** The members are those of `divideWeights`. */
  constructor(members: readonly Claimant[], n: number) {
    this.#zones = zonesOf(members)
    this.copies = Math.min(n, this.#zones.flat().length)
    const heldAt = (level: number) => sumOf(this.#zones, ({ length }) => Math.min(length, level))
    let base = 0
    while (heldAt(base + 1) < this.copies) base++
    this.#base = base
    this.#extra = this.copies - heldAt(base)
  }

  /** Whether `member` can be added to these replicas of one partition. */
  admits(replicas: readonly Claimant[], member: Claimant): boolean {
    if (replicas.some(({ host }) => host === member.host)) return false
    const countIn = (zone: string) => replicas.filter((one) => one.zone === zone).length
    const inZone = countIn(member.zone)
    if (inZone !== this.#base) return inZone < this.#base
    const inFullZones = replicas.filter(({ zone }) => countIn(zone) > this.#base).length
    return inFullZones < this.#extra * (this.#base + 1)
  }

  /**
   * Returns how many partitions some of the members can hold by themselves, with at most one copy for each unit of weight. It
   * is 0 if they cannot hold a partition within the rule.
   */
  capacityOf(group: readonly Claimant[]): number {
    const zones = zonesOf(group).map((hosts) => hosts.map((host) => sumOf(host, weightOf)))
    // The replicas of one partition that the group can hold at a rate, if no zone may have more than `most`.
    const heldAt = (rate: number, most: number) =>
      sumOf(zones, (hosts) =>
        Math.min(
          most,
          sumOf(hosts, (weight) => Math.min(1, rate * weight))
        )
      )
    const rising = (rate: number) =>
      Math.min(heldAt(rate, this.#base) + this.#extra, heldAt(rate, this.#base + 1))
    const rateMax = rateMaxOf(group)
    return rising(rateMax) < this.copies ? 0 : Math.fround(1 / solve(rising, this.copies, rateMax))
  }

  /**
   * Divides all copies by weight, within the rule. `limits` caps the copies of some members, unless the rest cannot make
   * up for that.
   */
  shares(partitions: number, limits: ReadonlyMap<string, number> = new Map()): MemberShare[] {
    // A rate is the number of copies for each unit of weight.
    const ofMember = ({ id, weight }: Claimant, rate: number) =>
      Math.min(limits.get(id) ?? partitions, rate * weight)
    const ofMembers = (host: Host, rate: number) => sumOf(host, (member) => ofMember(member, rate))
    const ofHost = (host: Host, rate: number) => Math.min(partitions, ofMembers(host, rate))
    const ofHosts = (zone: readonly Host[], rate: number) =>
      sumOf(zone, (host) => ofHost(host, rate))
    const ofZone = (zone: readonly Host[], rate: number) => {
      const least = Math.min(zone.length, this.#base) * partitions
      return Math.max(least, Math.min(ofHosts(zone, rate), (this.#base + 1) * partitions))
    }
    const ofAll = (rate: number) => sumOf(this.#zones, (zone) => ofZone(zone, rate))
    const rateMax = partitions * rateMaxOf(this.#zones.flat(2))
    const commonRate = solve(ofAll, this.copies * partitions, rateMax)
    const shares = this.#zones.flatMap((hosts) => {
      const zoneRate = solve((at) => ofHosts(hosts, at), ofZone(hosts, commonRate), rateMax)
      return hosts.flatMap((host) => {
        const rate = solve((at) => ofMembers(host, at), ofHost(host, zoneRate), rateMax)
        return host.map((member) => ({ ...member, share: snap(ofMember(member, rate)) }))
      })
    })
    const isShort = snap(sumOf(shares, ({ share }) => share)) < this.copies * partitions
    return isShort && limits.size > 0 ? this.shares(partitions) : shares
  }
}

/**
 * Divides the weights of a host's members by their number, so that the number of its processes does not change what a host
 * holds. A host counts for the zone of its first member.
 */
export function divideWeights(members: readonly Claimant[]): Claimant[] {
  return hostsOf(members).flatMap((host) =>
    host.map((one) => ({ ...one, zone: host[0]?.zone ?? '', weight: one.weight / host.length }))
  )
}

function zonesOf(members: readonly Claimant[]): Host[][] {
  return splitBy(members, ({ zone }) => zone).map(hostsOf)
}

const hostsOf = (members: readonly Claimant[]) => splitBy(members, ({ host }) => host)
export const weightOf = ({ weight }: Claimant) => weight

/** A rate at which even the lightest member would hold a copy of a partition. */
function rateMaxOf(members: readonly Claimant[]): number {
  return 2 / Math.min(...members.map(weightOf))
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
