/** Adds to the count of a key, which starts at 0. Returns the new count. */
export function increaseCount<Key>(counts: Map<Key, number>, key: Key, amount = 1): number {
  const count = (counts.get(key) ?? 0) + amount
  counts.set(key, count)
  return count
}
