import { hash64 } from '../../core/hash.ts'

/** What the assignment of partitions needs to know about a member. */
export interface Claimant {
  readonly id: string
  readonly zone: string
  readonly region: string
  /** A whole number, at least 1. */
  readonly weight: number
}

export function seedOf(name: string): number {
  return Buffer.from(hash64(Buffer.from(name))).readInt32BE()
}

/** A pseudo-random 32-bit number that is the same on every node: the finalizer of MurmurHash3. */
export function tieBreaker(partition: number, seed: number): number {
  let mixed = seed ^ Math.imul(partition + 1, 0x9e3779b1)
  mixed = Math.imul(mixed ^ (mixed >>> 16), 0x85ebca6b)
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35)
  return (mixed ^ (mixed >>> 16)) >>> 0
}
