/** Updates of one entry of a map. */

/** Returns the value of a key. If the Map or WeakMap has none, it creates one and adds it. */
export function getOrCreate<Key, Value>(
  map: { get(key: Key): Value | undefined; set(key: Key, value: Value): unknown },
  key: Key,
  create: () => NoInfer<Value>
): Value {
  const value = map.get(key) ?? create()
  map.set(key, value)
  return value
}

/** Adds to the count of a key, which starts at 0. Returns the new count. */
export function increaseCount<Key>(counts: Map<Key, number>, key: Key, amount = 1): number {
  const count = (counts.get(key) ?? 0) + amount
  counts.set(key, count)
  return count
}
