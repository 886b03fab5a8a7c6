import { isLater } from '../../storage/versions/merge.ts'
import type { ConflictMode, Version, Versions } from '../../storage/versions/version.ts'
import { covers, type Dot, sameDot } from '../../storage/versions/version-vector.ts'
import type { VersionHeader } from './row-headers.ts'

type Headers = readonly VersionHeader[]

/** Returns exactly the versions that two replicas must ship and fetch so that both hold the merge of a row. */
export function differenceOf(ours: Versions, theirs: Headers, mode: ConflictMode) {
  const missing = mode === 'lww' ? winnerMissingFrom : missingFrom
  return { ship: missing(theirs, ours), fetch: missing(ours, theirs) }
}

function missingFrom(held: Headers, offered: Headers): Dot[] {
  const isKnown = (dot: Dot) =>
    held.some((version) => sameDot(version.dot, dot) || covers(version.causalContext, dot))
  return offered.map(({ dot }) => dot).filter((dot) => !isKnown(dot))
}

function winnerMissingFrom(held: Headers, offered: Headers): Dot[] {
  if (offered.length === 0) return []
  const candidate = latest(offered)
  if (held.length === 0) return [candidate.dot]
  const current = latest(held)
  return !sameDot(current.dot, candidate.dot) && isLater(candidate, current) ? [candidate.dot] : []
}

function latest(versions: Headers): VersionHeader {
  return versions.reduce((a, b) => (isLater(b, a) ? b : a))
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
