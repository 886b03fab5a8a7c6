/** Returns the number of the next key, or -1 after the last. */
export type KeySource = () => number

export type KeySelection =
  | { readonly kind: 'random' | 'zipfian'; readonly count: number; readonly seed: number }
  | { readonly kind: 'each'; readonly from: number; readonly to: number }

/** The skew of YCSB's Zipfian distribution. */
const zipfianExponent = 0.99

/** Every key name has the same length, which leaves room for this many keys. */
export const keysMax = 10 ** 10

export function keyName(number: number): string {
  return `key-${String(number).padStart(10, '0')}`
}

/** Returns a seeded generator of numbers in [0, 1): Mulberry32 by Tommy Ettinger. */
export function createRandom(seed: number): () => number {
  let state = seed >>> 0
  return () => {
    state = (state + 0x6d2b79f5) >>> 0
    let mixed = Math.imul(state ^ (state >>> 15), state | 1)
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61)
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32
  }
}

/** Derives an independent seed for one connection. */
export function seedOf(seed: number, part: number): number {
  return (Math.imul(seed, 0x9e3779b1) ^ Math.imul(part + 1, 0x85ebca6b)) >>> 0
}

/**
 * Returns a key source for each connection. With `random` and `zipfian`, each has its own repeatable sequence. With `each`,
 * they share the range [from, to) and every key is returned once.
 */
export function createKeySources(
  selection: KeySelection,
  connections: { readonly first: number; readonly count: number }
): KeySource[] {
  let next = selection.kind === 'each' ? selection.from : 0
  return Array.from({ length: connections.count }, (_, index) => {
    if (selection.kind === 'each') return () => (next < selection.to ? next++ : -1)
    const random = createRandom(seedOf(selection.seed, connections.first + index))
    if (selection.kind === 'zipfian') return createZipfian(selection.count, random)
    return () => Math.floor(random() * selection.count)
  })
}

/**
 * Draws key k of `count` with a probability proportional to 1 / (k + 1)^0.99. The method needs no table, so any count
 * starts at once: W. Hörmann and G. Derflinger, "Rejection-inversion to generate variates from monotone discrete
 * distributions", 1996. The ring places keys by their hash, so the popular keys need no further scattering.
 */
function createZipfian(count: number, random: () => number): KeySource {
  const power = 1 - zipfianExponent
  const areaUpTo = (rank: number) => (rank ** power - 1) / power
  const lowest = areaUpTo(1.5) - 1
  const highest = areaUpTo(count + 0.5)
  return () => {
    for (;;) {
      const area = lowest + random() * (highest - lowest)
      const rank = Math.min(count, Math.max(1, Math.round((1 + area * power) ** (1 / power))))
      if (area >= areaUpTo(rank + 0.5) - rank ** -zipfianExponent) return rank - 1
    }
  }
}
