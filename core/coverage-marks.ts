/** For each running test that expects coverage marks, the names that the program has yet to reach. Empty in production. */
export const expectedMarks = new Set<Set<string>>()

/**
 * Marks the branch in which a safety rule takes effect, like the coverage marks of TigerBeetle. The test of that rule
 * names the mark in `expectMarks`, and so fails if it passes without reaching the branch. Outside such a test, the
 * call does nothing.
 *
 * `name` must be a string literal that no other mark has.
 */
export function mark(name: string): void {
  for (const missing of expectedMarks) missing.delete(name)
}
