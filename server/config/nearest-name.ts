import { closestMatch } from 'leven'

/** Suggests the known name for a mistyped one: the closest by edit distance, or else the only one with the same last part. */
export function nearestName(unknown: string, known: readonly string[]): string | null {
  const wanted = unknown.slice(0, 128).toLowerCase()
  const lowered = known.map((name) => name.toLowerCase())
  const closest = closestMatch(wanted, lowered, {
    maxDistance: Math.max(2, Math.floor(wanted.length / 3))
  })
  const sameEnding = lowered.filter((name) => lastPart(name) === lastPart(wanted))
  const match = closest ?? (sameEnding.length === 1 ? sameEnding[0] : undefined)
  return known.find((name) => name.toLowerCase() === match) ?? null
}

function lastPart(name: string): string | undefined {
  return name.split(/\.|__/).at(-1)
}
