/**
 * Keeps the greater record under each name; returns `ours` itself if `theirs` adds nothing. Adds a new name only if
 * `hasRoom` allows it.
 */
export function mergeRecords<Value>(
  ours: ReadonlyMap<string, Value>,
  theirs: ReadonlyMap<string, Value>,
  compare: (a: Value, b: Value) => number,
  hasRoom: () => boolean
): ReadonlyMap<string, Value> {
  const updates = [...theirs].filter(([name, record]) => {
    const known = ours.get(name)
    return known === undefined ? hasRoom() : compare(record, known) > 0
  })
  return updates.length === 0 ? ours : new Map([...ours, ...updates])
}
