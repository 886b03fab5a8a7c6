/** Returns the value of a key. If the map has none, it creates one and adds it. */
export function getOrCreate<Key, Value>(
  map: Map<Key, Value>,
  key: Key,
  create: () => NoInfer<Value>
): Value {
  const value = map.get(key) ?? create()
  map.set(key, value)
  return value
}
