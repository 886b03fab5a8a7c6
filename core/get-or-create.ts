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
