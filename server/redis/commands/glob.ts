/**
 * Matches a byte string against a pattern of Redis, with `*`, `?`, `[a-z]`, `[^a]` and `\`. It backtracks only to the last
 * star, so it takes at most the product of the two lengths.
 */
export function matchesGlob(pattern: string, text: string): boolean {
  if (text === '') return pattern === '' || pattern === '*'
  let [at, index, afterStar, starIndex] = [0, 0, -1, 0]
  while (index < text.length) {
    if (pattern[at] === '*') {
      afterStar = ++at
      starIndex = index
      continue
    }
    at = afterMatch(pattern, at, text.charAt(index++))
    if (at >= 0) continue
    if (afterStar < 0) return false
    at = afterStar
    index = ++starIndex
  }
  while (pattern[at] === '*') at++
  return at >= pattern.length
}

/** Returns the position after the element at `at`, or -1 if the character does not match it. */
function afterMatch(pattern: string, at: number, character: string): number {
  if (pattern[at] === '?') return at + 1
  if (pattern[at] === '[') return afterClass(pattern, at + 1, character)
  const literal = pattern[at] === '\\' && at + 1 < pattern.length ? at + 1 : at
  return pattern[literal] === character ? literal + 1 : -1
}

function afterClass(pattern: string, start: number, character: string): number {
  const isNegated = pattern[start] === '^'
  let [at, isListed] = [start + Number(isNegated), false]
  for (; at < pattern.length && pattern[at] !== ']'; at++) {
    const isEscaped = pattern[at] === '\\' && at + 1 < pattern.length
    const from = pattern.charAt(isEscaped ? ++at : at)
    if (!isEscaped && pattern[at + 1] === '-' && at + 2 < pattern.length) at += 2
    const to = pattern.charAt(at)
    isListed ||= (from <= character && character <= to) || (to <= character && character <= from)
  }
  return isListed === isNegated ? -1 : at + 1
}
