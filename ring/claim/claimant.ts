/** What the assignment of partitions needs to know about a member. */
export interface Claimant {
  readonly id: string
  /** The machine that the member runs on. The members of one host never share a partition. */
  readonly host: string
  readonly zone: string
  readonly region: string
  /** A whole number, at least 1. Only `divideWeights` returns fractions. */
  readonly weight: number
}

/** Copies only the fields of a claimant, from a record that may have more. */
export function claimantOf({ id, host, zone, region, weight }: Claimant): Claimant {
  return { id, host, zone, region, weight }
}

/** A pseudo-random 32-bit number that is the same on every node: the finalizer of MurmurHash3. */
export function tieBreaker(partition: number, seed: number): number {
  let mixed = seed ^ Math.imul(partition + 1, 0x9e3779b1)
  mixed = Math.imul(mixed ^ (mixed >>> 16), 0x85ebca6b)
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35)
  return (mixed ^ (mixed >>> 16)) >>> 0
}

/** The `tieBreaker` as a fraction below 1. Added to a whole number, it decides only between equal ones. */
export function tieFraction(partition: number, seed: number): number {
  return tieBreaker(partition, seed) / 2 ** 32
}
