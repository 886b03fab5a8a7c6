import type { RandomSource } from '../../../core/ports.ts'

/**
 * The sfc32 generator by Chris Doty-Humphrey. It is fast, passes the usual test batteries, and has a period of at least
 * 2^32. Not for secrets.
 */
export class SeededRandom implements RandomSource {
  /** The seed and the fork names. */
  readonly origin: string
  #a: number
  #b: number
  #c: number
  #counter = 1

  constructor(seed: number | string) {
    this.origin = String(seed)
    this.#a = fnv1a(this.origin, 0x811c9dc5)
    this.#b = fnv1a(this.origin, this.#a ^ 0x9e3779b9)
    this.#c = fnv1a(this.origin, this.#b ^ 0x85ebca6b)
    // The first numbers after seeding still resemble the seed.
    for (let i = 0; i < 15; i++) this.uint32()
  }

  /**
   * Derives an independent stream from the seed and the names. It ignores earlier draws, so a change to one component
   * does not affect the others.
   */
  fork(name: string): SeededRandom {
    return new SeededRandom(`${this.origin}/${name}`)
  }

  uint32(): number {
    const sum = (((this.#a + this.#b) | 0) + this.#counter) | 0
    this.#counter = (this.#counter + 1) | 0
    this.#a = this.#b ^ (this.#b >>> 9)
    this.#b = (this.#c + (this.#c << 3)) | 0
    this.#c = (((this.#c << 21) | (this.#c >>> 11)) + sum) | 0
    return sum >>> 0
  }

  /** A number in [0, 1), of 53 random bits. */
  fraction(): number {
    return ((this.uint32() >>> 5) * 2 ** 26 + (this.uint32() >>> 6)) / 2 ** 53
  }

  /** An integer in [0, n). */
  int(n: number): number {
    return Math.floor(this.fraction() * n)
  }

  /** A number in [min, max). */
  between(min: number, max: number): number {
    return min + this.fraction() * (max - min)
  }

  chance(probability: number): boolean {
    return this.fraction() < probability
  }

  /** Throws a RangeError if `items` is empty. */
  pick<T>(items: readonly T[]): T {
    const index = this.int(items.length)
    for (const item of items.slice(index, index + 1)) return item
    throw new RangeError('nothing to pick from')
  }

  shuffled<T>(items: readonly T[]): T[] {
    const result: T[] = []
    for (const item of items) result.splice(this.int(result.length + 1), 0, item)
    return result
  }

  bytes(length: number): Uint8Array {
    const bytes = new Uint8Array(length)
    for (let i = 0; i < length; i += 4) {
      const word = this.uint32()
      for (let j = i; j < i + 4 && j < length; j++) bytes[j] = word >>> (8 * (j - i))
    }
    return bytes
  }
}

/** FNV-1a with a finalizer that mixes the last characters into all bits. */
function fnv1a(text: string, basis: number): number {
  let hash = basis
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193)
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b)
  return (hash ^ (hash >>> 13)) >>> 0
}
