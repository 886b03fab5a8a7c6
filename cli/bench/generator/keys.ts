/** Returns the number of the next key, or -1 after the last. */
export type KeySource = () => number

export type KeySelection =
  | { readonly kind: 'random'; readonly count: number; readonly seed: number }
  | { readonly kind: 'each'; readonly from: number; readonly to: number }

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
 * Returns a key source for each connection. With `random`, each has its own repeatable sequence. With `each`, they share
 * the range [from, to) and every key is returned once.
 */
export function createKeySources(
  selection: KeySelection,
  connections: { readonly first: number; readonly count: number }
): KeySource[] {
  let next = selection.kind === 'each' ? selection.from : 0
  return Array.from({ length: connections.count }, (_, index) => {
    if (selection.kind === 'each') return () => (next < selection.to ? next++ : -1)
    const random = createRandom(seedOf(selection.seed, connections.first + index))
    return () => Math.floor(random() * selection.count)
  })
}
