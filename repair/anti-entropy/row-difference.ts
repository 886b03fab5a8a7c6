import { isLater } from '../../storage/versions/merge.ts'
import type { ConflictMode, Version, Versions } from '../../storage/versions/version.ts'
import { covers, type Dot, sameDot } from '../../storage/versions/version-vector.ts'
import type { VersionHeader } from './row-headers.ts'

type Headers = readonly VersionHeader[]

/** Returns exactly the versions that two replicas must ship and fetch so that both hold the merge of a row. */
export function differenceOf(ours: Versions, theirs: Headers, mode: ConflictMode) {
  if (mode !== 'lww') {
    return { ship: missingFrom(theirs, ours), fetch: missingFrom(ours, theirs) }
  }
  return { ship: winnerMissingFrom(theirs, ours), fetch: winnerMissingFrom(ours, theirs) }
}

function missingFrom(held: Headers, offered: Headers): Dot[] {
  const isKnown = (dot: Dot) =>
    held.some((version) => sameDot(version.dot, dot) || covers(version.causalContext, dot))
  return offered.map(({ dot }) => dot).filter((dot) => !isKnown(dot))
}

function winnerMissingFrom(held: Headers, offered: Headers): Dot[] {
  const [current, candidate] = [latest(held), latest(offered)]
  if (candidate === null) return []
  if (current === null) return [candidate.dot]
  return !sameDot(current.dot, candidate.dot) && isLater(candidate, current) ? [candidate.dot] : []
}

function latest(versions: Headers): VersionHeader | null {
  return versions.length === 0 ? null : versions.reduce((a, b) => (isLater(b, a) ? b : a))
}

/**
 * Returns the versions that supersede one of the peer's. They are shipped even if they are collectable. Otherwise a
 * replica restored from an old disk would keep a deleted value, and serve it once the tombstone is collected.
 */
export function supersedingDots(ours: Versions, theirs: Headers, mode: ConflictMode): Dot[] {
  const supersedes = (version: Version) =>
    theirs.some((other) => {
      if (sameDot(version.dot, other.dot)) return false
      return covers(version.causalContext, other.dot) || (mode === 'lww' && isLater(version, other))
    })
  return ours.filter(supersedes).map(({ dot }) => dot)
}
