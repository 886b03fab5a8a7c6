import type { ObjectKey } from '../../storage/rows/keys.ts'
import { modeOf } from '../../storage/rows/stored-bucket.ts'
import { isLater } from '../../storage/versions/merge.ts'
import type { ConflictMode, Version, Versions } from '../../storage/versions/version.ts'
import { covers, type Dot, includesDot, sameDot } from '../../storage/versions/version-vector.ts'
import { kindOfObject, type WriteKind } from '../../storage/versions/write-kind.ts'
import type { SessionReplica } from './anti-entropy-replica.ts'
import type { RowHeader, VersionHeader } from './column-codec.ts'
import { estimateBytes, keyDigestOf, replicationMs, youngMsOf } from './leaf-content.ts'
import type { ComparedRow, RowToShip } from './session-ports.ts'

/** The rows of one leaf that have no identical row on the other side. */
export interface LeafDifference {
  readonly leaf: number
  readonly ours: readonly ComparedRow[]
  readonly theirs: readonly RowHeader[]
  /** See `LeafContent`. */
  readonly collectable: readonly ComparedRow[]
  /** False if the leaf also differs in rows that were not listed. The other fields are then of no use. */
  readonly isExplained: boolean
}

interface PlanRules {
  readonly replica: SessionReplica
  readonly salt: Uint8Array
  readonly nowMs: number
  /** See `SessionSpec`. */
  readonly connectedSinceMs: number
}

/** The repair of one key. */
export interface RowTransfer {
  readonly leaf: number
  readonly keyDigest: number
  /** Null if only the peer has a row. */
  readonly key: ObjectKey | null
  readonly ship: RowToShip | null
  readonly shipBytes: number
  readonly shipKind: WriteKind
  readonly fetch: readonly Dot[]
  /** Whether `fetch` has all versions that the peer described. */
  readonly fetchesAll: boolean
  /** The versions that either side lacked when the leaf was listed. */
  readonly dots: readonly Dot[]
  /** If positive, the row is compared again after this time instead of being transferred. */
  readonly youngMs: number
}

/** Pairs the rows of both sides by key and decides which versions to ship and fetch. */
export function planTransfers(difference: LeafDifference, rules: PlanRules): RowTransfer[] {
  const byDigest = (rows: readonly ComparedRow[]) =>
    rows.map((row) => [keyDigestOf(rules.salt, row.key), row] as const)
  const collectable = new Map(byDigest(difference.collectable))
  const headers = new Map(difference.theirs.map((header) => [header.keyDigest, header]))
  const transfers: RowTransfer[] = []
  const plan = (keyDigest: number, row?: ComparedRow) => {
    const stored = collectable.get(keyDigest) ?? row
    const transfer = planRow(row, stored, headers.get(keyDigest), rules)
    headers.delete(keyDigest)
    if (transfer !== null) transfers.push({ leaf: difference.leaf, keyDigest, ...transfer })
  }
  for (const [keyDigest, row] of byDigest(difference.ours)) plan(keyDigest, row)
  for (const keyDigest of headers.keys()) plan(keyDigest)
  return transfers
}

/** Plans the repair of one key. `stored` is the same row as `row`, but with its collectable versions. */
function planRow(
  row: ComparedRow | undefined,
  stored: ComparedRow | undefined,
  header: RowHeader | undefined,
  { replica, nowMs, connectedSinceMs }: PlanRules
) {
  const ours = row?.versions ?? []
  const all = stored?.versions ?? []
  const theirs = header?.versions ?? []
  const mode = stored ? modeOf(stored.key) : 'siblings'
  const collectable = all.filter((version) => !ours.includes(version))
  const ship = [
    ...differenceOf(ours, theirs, mode).ship,
    ...supersedingDots(collectable, theirs, mode)
  ]
  const missing = differenceOf(all, theirs, mode).fetch
  if (ship.length === 0 && missing.length === 0) return null

  // On a busy node the listing may be seconds old, and a missing version may have arrived since.
  let fetch = missing
  if (stored && missing.length > 0) {
    const missingNow = differenceOf(replica.held(stored.key), theirs, mode).fetch
    fetch = missing.filter((dot) => includesDot(missingNow, dot))
  }
  const shipped = all.filter(({ dot }) => ship.includes(dot))
  const leftMs = Math.max(youngMsOf(shipped, nowMs), Math.min(header?.youngMs ?? 0, replicationMs))
  const writtenMs = nowMs - replicationMs + leftMs
  const youngMs = writtenMs < connectedSinceMs ? 0 : leftMs
  return {
    key: stored?.key ?? null,
    ship: stored && ship.length > 0 ? { key: stored.key, dots: ship } : null,
    shipBytes: stored ? estimateBytes(stored.key, shipped) : 0,
    shipKind: kindOfObject(shipped),
    fetch,
    fetchesAll: fetch.length === theirs.length,
    dots: [...ship, ...missing],
    // If nothing is left to transfer, another comparison has to confirm that.
    youngMs: ship.length + fetch.length === 0 ? Math.max(youngMs, 1) : youngMs
  }
}

type Headers = readonly VersionHeader[]

/** Returns exactly the versions that two replicas must ship and fetch so that both hold the merge of a row. */
function differenceOf(ours: Versions, theirs: Headers, mode: ConflictMode) {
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
