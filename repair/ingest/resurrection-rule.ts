import { isKnown } from '../../storage/versions/merge.ts'
import {
  type ConflictMode,
  deadForMs,
  hasDot,
  isLive,
  type Version,
  type Versions
} from '../../storage/versions/version.ts'
import { covers, type Dot, formatDot } from '../../storage/versions/version-vector.ts'
import { coversVersion, isAtOrBelow, type WatermarkVector } from '../tombstones/watermark-vector.ts'

/**
 * A replica's answer about a version in a peer check.
 *
 * - `has`: it holds the version, and its floor covers the asking node's watermark.
 * - `lowFloor`: it holds the version, but its floor is lower, so its disk may be an old copy.
 * - `damaged`: it holds the version, and its floor is lower only because of damage.
 * - `lacks`: it once had the version and no longer does.
 * - `unsure`: it may have lost the version in a crash, or superseded it with an unproven write.
 * - `unfilled`: it is a new replica, and no witness even of a version that it holds. That may have come from an old
 *   disk, which would then have two votes.
 * - `unknown`: it cannot tell, or did not answer.
 */
export type PeerCheckVote =
  | 'has'
  | 'lowFloor'
  | 'damaged'
  | 'lacks'
  | 'unsure'
  | 'unfilled'
  | 'unknown'

export interface PeerCheckVotes {
  readonly votes: readonly PeerCheckVote[]
  /** See `Watermarks.floor`. */
  readonly floor: WatermarkVector
}

/** `take`: the version was lost here. `quarantine`: it is resurrected. `refuse`: undecided. */
export type Conclusion = 'take' | 'quarantine' | 'refuse'

/** Keyed by `formatDot`. */
export type Conclusions = ReadonlyMap<string, Conclusion>

export const noConclusions: Conclusions = new Map()

export interface IngestRules {
  readonly mode: ConflictMode
  readonly watermark: WatermarkVector
  readonly nowMs: number
  readonly graceMs: number
  /** Whether the partition is damaged. Only live versions are suspect then. */
  readonly inDoubt?: boolean
  /** The object is a version of a consistent key with a ballot below the low bound. It is suspect whatever its dot is. */
  readonly isBelowLowBound?: boolean
}

export type IngestDecision =
  | { readonly kind: 'take'; readonly versions: Versions; readonly quarantined: Versions }
  | { readonly kind: 'askPeers' | 'refuse'; readonly suspects: Versions }

/**
 * Decides whether incoming versions may be merged into a row.
 *
 * A version at or below the watermark was here once. If the row neither holds nor supersedes it, it
 * was either lost or deleted, and only a peer check can tell which. An object is taken whole or not
 * at all, because its causal contexts would cover an omitted part.
 */
export function decideIngest(
  held: Versions,
  arriving: Versions,
  rules: IngestRules,
  conclusions: Conclusions = noConclusions
): IngestDecision {
  const { watermark, isBelowLowBound = false } = rules
  const wasHere = ({ dot }: Version) => isBelowLowBound || isAtOrBelow(watermark, dot)
  if (!arriving.some(wasHere)) {
    return { kind: 'take', versions: arriving, quarantined: [] }
  }
  const versions: Version[] = []
  const quarantined: Version[] = []
  const suspects: Version[] = []
  let refused = false
  for (const version of arriving) {
    const { dot } = version
    const isDead = rules.inDoubt === true && !isLive(version, rules.nowMs)
    const isNew = isDead || !wasHere(version) || isKnown(held, version, rules.mode)
    const dead = isNew ? null : classifyDead(held, version, rules)
    const conclusion = isNew || dead === 'kept' ? 'take' : conclusions.get(formatDot(dot))
    if (conclusion === 'take') versions.push(version)
    else if (dead === 'gone') continue
    else if (conclusion === 'quarantine') quarantined.push(version)
    else suspects.push(version)
    refused ||= conclusion === 'refuse'
  }
  if (refused) return { kind: 'refuse', suspects }
  if (suspects.length > 0) return { kind: 'askPeers', suspects }
  return { kind: 'take', versions, quarantined }
}

/**
 * Classifies a dead version that needs no peer check, because it is proven and supersedes nothing here.
 *
 * The version is `gone` after the grace period, and a younger tombstone is `kept`. A recently expired value is neither:
 * it may have been deleted, and its holder would offer it until it is quarantined.
 * The result is null for every version that needs the check.
 */
function classifyDead(
  held: Versions,
  version: Version,
  { mode, watermark, nowMs, graceMs }: IngestRules
): 'gone' | 'kept' | null {
  if (isLive(version, nowMs) || !coversVersion(watermark, version)) return null
  const supersedes =
    mode === 'lww' ? held.length > 0 : held.some(({ dot }) => covers(version.causalContext, dot))
  if (supersedes) return null
  if (deadForMs(version, nowMs) >= graceMs) return 'gone'
  return version.tombstone ? 'kept' : null
}

/**
 * Casts this replica's vote on a version. A disk that is `behind` cannot conclude anything from the absence of the
 * version. Neither can a replica whose superseding write is unproven, because it may hold the only copy of that write.
 */
export function voteOn(
  dot: Dot,
  held: Versions,
  watermark: WatermarkVector,
  behind: boolean,
  mode: ConflictMode,
  isBelowLowBound = false
): PeerCheckVote {
  if (hasDot(held, dot)) return 'has'
  if (behind || !(isBelowLowBound || isAtOrBelow(watermark, dot))) return 'unknown'
  // In lww mode, a write also supersedes versions that it has not seen.
  const hasReplaced = ({ causalContext }: Version) => mode === 'lww' || covers(causalContext, dot)
  const isReplaced = held.some(
    (version) => hasReplaced(version) && !isAtOrBelow(watermark, version.dot)
  )
  return isReplaced ? 'unsure' : 'lacks'
}

/**
 * Tallies the votes of the replicas other than the receiver and the sender. `sender` is null if the sender is not a
 * replica.
 *
 * The receiver's lack of a version never quarantines it by itself. Otherwise one lost row would destroy the other
 * copies.
 *
 * Unsure replicas abstain. Otherwise two replicas that lost a row in one crash would destroy the third copy.
 *
 * A holder with a low floor does not outweigh a replica that lacks the version. Otherwise two new replicas with a
 * deleted value would block each other for ever.
 *
 * If all peers hold the version with low floors, it is taken, because two old disks would have had to return at once.
 */
export function conclude(
  votes: readonly PeerCheckVote[],
  sender: PeerCheckVote | null = null
): Conclusion {
  if (votes.includes('has')) return 'take'
  const sure = votes.filter((vote) => vote !== 'unsure')
  if (sure.length === 0) return concludeAlone(sender, votes.length > 0)
  const isDenied = sure.every((vote) => vote === 'lacks' || vote === 'lowFloor')
  if (isDenied && sure.includes('lacks')) return 'quarantine'
  const isHeldBySender = sender === null || sender === 'has' || isWeakHold(sender)
  return sure.every(isWeakHold) && isHeldBySender ? 'take' : 'refuse'
}

function isWeakHold(vote: PeerCheckVote): boolean {
  return vote === 'lowFloor' || vote === 'damaged'
}

/** Tallies votes like `conclude`, for a version that has no known holder. No copy can be destroyed then. */
export function concludeUnheld(
  votes: readonly PeerCheckVote[],
  sender: PeerCheckVote | null = null
): Conclusion {
  return conclude(
    votes.map((vote) => (vote === 'unsure' ? 'lacks' : vote)),
    sender
  )
}

/** Like `conclude`, for a damaged partition, where a missing version was most likely lost. */
export function concludeInDoubt(
  votes: readonly PeerCheckVote[],
  sender: PeerCheckVote | null = null
): Conclusion {
  const sure = votes.filter((vote) => vote !== 'unsure')
  const isGone = sure.length > 0 && sure.every((vote) => vote === 'lacks')
  return isGone && sender !== 'has' ? 'quarantine' : 'take'
}

/**
 * Returns the tally for a consistent key, where the sender's vote decides unless its disk is an old copy. Otherwise the
 * proofs of a lost disk could add up, and an intact replica would lose an accepted version to the quarantine.
 *
 * The exception is a live value for which an undamaged receiver has no row (`mayBeCollected`). The sender's row may have reverted.
 */
export function concludeAccepted(inDoubt: boolean, mayBeCollected: boolean): typeof conclude {
  return (votes, sender = null) => {
    if (sender === 'has' || sender === 'damaged')
      return mayBeCollected && !inDoubt ? concludeLone([...votes, 'lacks']) : 'take'
    if (sender === 'unknown' && !votes.includes('has')) return 'refuse'
    return inDoubt && sender === 'lowFloor'
      ? concludeInDoubt(votes, sender)
      : conclude(votes, sender)
  }
}

/**
 * Tallies the votes of all other replicas on a value of a consistent key that one replica holds. Two replicas that lack it
 * outvote the holder. A single one may have lost its row, so the remaining replicas must be heard.
 */
export function concludeLone(votes: readonly PeerCheckVote[]): Conclusion {
  const denials = votes.filter((vote) => vote === 'lacks').length
  if (denials === 0 || votes.includes('has')) return 'take'
  if (denials > 1) return 'quarantine'
  return votes.includes('unknown') ? 'refuse' : 'take'
}

/**
 * Decides by the sender's vote alone. `lowFloor` means an old disk and `lacks` an old hint. A damaged
 * sender holds the last copy if the other replicas may have lost theirs.
 */
function concludeAlone(sender: PeerCheckVote | null, isAnyUnsure: boolean): Conclusion {
  if (sender === 'has' || (sender === 'damaged' && isAnyUnsure)) return 'take'
  return sender !== null && (isWeakHold(sender) || sender === 'lacks') ? 'quarantine' : 'refuse'
}
