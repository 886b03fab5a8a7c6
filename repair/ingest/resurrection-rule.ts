import { isKnown } from '../../storage/versions/merge.ts'
import {
  type ConflictMode,
  hasDot,
  isDead,
  keptUntilMs,
  noVersions,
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
 * - `unfilled`: it is a new replica, and abstains even if it holds the version. It may have received the version from an
 *   old disk, which would then have two votes.
 * - `unknown`: it cannot tell, or did not answer.
 */
export type PeerCheckVote =
  'has' | 'lowFloor' | 'damaged' | 'lacks' | 'unsure' | 'unfilled' | 'unknown'

/** A replica's answer to a peer check. */
export interface PeerCheckVotes {
  /** One vote for each dot of the request, in the same order. */
  readonly votes: readonly PeerCheckVote[]
  /** See `Watermarks.floor`. */
  readonly floor: WatermarkVector
}

/** `take`: the version was lost here. `quarantine`: it is resurrected. `refuse`: undecided. */
export type Conclusion = 'take' | 'quarantine' | 'refuse'

/** Decides about one version by the votes of the other replicas and of the sender. */
export type Tally = (votes: readonly PeerCheckVote[], sender?: PeerCheckVote | null) => Conclusion

/** The conclusions of a peer check, by the `formatDot` of each version. */
export type Conclusions = ReadonlyMap<string, Conclusion>

export const noConclusions: Conclusions = new Map()

/** The facts about a key and its partition by which incoming versions are judged. */
export interface IngestRules {
  readonly mode: ConflictMode
  readonly watermark: WatermarkVector
  /** The cluster's time. */
  readonly nowMs: number
  /** How long a tombstone is kept at least. */
  readonly graceMs: number
  /** Whether the partition is damaged. Only live versions are suspect then. */
  readonly inDoubt?: boolean
  /** Whether the key is consistent, and the version's ballot is below the low bound. It is then suspect whatever its dot is. */
  readonly isBelowLowBound?: boolean
}

/** `versions` are merged into the row. `suspects` have no conclusion yet, or none that allows a decision. */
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
  if (!arriving.some((version) => wasHere(version, rules))) {
    return { kind: 'take', versions: arriving, quarantined: noVersions }
  }
  const versions: Version[] = []
  const quarantined: Version[] = []
  const suspects: Version[] = []
  let refused = false
  for (const version of arriving) {
    const verdict = judgeVersion(held, version, rules, conclusions)
    if (verdict === 'take') versions.push(version)
    if (verdict === 'quarantine') quarantined.push(version)
    if (verdict === 'askPeers' || verdict === 'refuse') suspects.push(version)
    if (verdict === 'refuse') refused = true
  }
  if (refused) return { kind: 'refuse', suspects }
  if (suspects.length > 0) return { kind: 'askPeers', suspects }
  return { kind: 'take', versions, quarantined }
}

/** Whether this replica has had the version before, or one that supersedes it. */
function wasHere({ dot }: Version, { watermark, isBelowLowBound }: IngestRules): boolean {
  return isBelowLowBound === true || isAtOrBelow(watermark, dot)
}

/** Judges one version of an incoming object. A version that is `dropped` is left out without an alarm. */
function judgeVersion(
  held: Versions,
  version: Version,
  rules: IngestRules,
  conclusions: Conclusions
): Conclusion | 'askPeers' | 'dropped' {
  // A damaged partition may have lost a tombstone, and a dead version brings no value back.
  if (rules.inDoubt === true && isDead(version, rules.nowMs)) return 'take'
  if (!wasHere(version, rules) || isKnown(held, version, rules.mode)) return 'take'
  const dead = classifyDead(held, version, rules)
  if (dead === 'kept') return 'take'
  const conclusion = conclusions.get(formatDot(version.dot))
  if (dead === 'gone' && conclusion !== 'take') return 'dropped'
  return conclusion ?? 'askPeers'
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
  if (!isDead(version, nowMs) || !coversVersion(watermark, version)) return null
  const supersedes =
    mode === 'lww' ? held.length > 0 : held.some(({ dot }) => covers(version.causalContext, dot))
  if (supersedes) return null
  if (nowMs >= keptUntilMs(version, graceMs)) return 'gone'
  return version.tombstone ? 'kept' : null
}

/** What a replica knows about a key when it votes on one of its versions. */
interface VotingCopy {
  readonly held: Versions
  readonly mode: ConflictMode
  readonly watermark: WatermarkVector
  /** Whether the replica's disk may be new or an old copy. */
  readonly isBehind: boolean
  /** See `IngestRules.isBelowLowBound`. */
  readonly isBelowLowBound: boolean
}

/**
 * Casts this replica's vote on a version. A replica that is behind cannot conclude anything from the absence of the
 * version. Neither can a replica whose superseding write is unproven, because it may hold the only copy of that write.
 */
export function voteOn(dot: Dot, copy: VotingCopy): PeerCheckVote {
  const { held, mode, watermark, isBehind, isBelowLowBound } = copy
  if (hasDot(held, dot)) return 'has'
  const hasHadIt = isBelowLowBound || isAtOrBelow(watermark, dot)
  if (isBehind || !hasHadIt) return 'unknown'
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
 * If all peers hold the version with low floors, it is taken, because the receiver may have lost it. See `concludeIntact`.
 */
export function conclude(
  votes: readonly PeerCheckVote[],
  sender: PeerCheckVote | null = null
): Conclusion {
  if (votes.includes('has')) return 'take'
  const sure = votes.filter((vote) => vote !== 'unsure')
  if (sure.length === 0) return concludeBySender(sender, votes)
  const isDenied = sure.every((vote) => vote === 'lacks' || vote === 'lowFloor')
  if (isDenied && sure.includes('lacks')) return 'quarantine'
  const isHeldBySender = sender === null || sender === 'has' || isWeakHold(sender)
  return sure.every(isWeakHold) && isHeldBySender ? 'take' : 'refuse'
}

/**
 * Like `conclude`, for a receiver that has lost no row. It does not take a version on the votes of weak holders alone.
 * Without this:
 *
 * 1. A's disk goes back to a value that has been deleted and collected.
 * 2. C is wiped. It has no watermark, so it takes the value from A without a check.
 * 3. A and C confirm the value to B, whose disk is intact.
 */
export function concludeIntact(
  votes: readonly PeerCheckVote[],
  sender: PeerCheckVote | null = null
): Conclusion {
  const conclusion = conclude(votes, sender)
  const isHeldWeakly = votes.some(isWeakHold) && ![...votes, sender].includes('has')
  return conclusion === 'take' && isHeldWeakly ? 'quarantine' : conclusion
}

/** Whether the replica holds the version, but its floor is too low to show that the version was not deleted. */
function isWeakHold(vote: PeerCheckVote): boolean {
  return vote === 'lowFloor' || vote === 'damaged'
}

/** Tallies votes like `conclude`, for a version that has no known holder. Unsure replicas count, because no copy can be destroyed. */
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

/** The state of a replica that receives a version of a consistent key. */
export interface ConsistentReceiver {
  /** Whether its partition is damaged. */
  readonly inDoubt: boolean
  /** Whether a crash may have taken the row from it. */
  readonly isUnsure: boolean
  /** Whether the version is a live value, and the replica has no row for the key. It may have collected a delete. */
  readonly mayBeCollected: boolean
}

/**
 * Returns the tally for a consistent key, where the sender's vote decides unless its disk is an old copy. Otherwise the
 * proofs of a lost disk could add up, and an intact replica would lose an accepted version to the quarantine.
 *
 * There is one exception. If an undamaged receiver may have collected a delete, the sender's row may have reverted to
 * the deleted value. The receiver then votes too, and two replicas can outvote the sender.
 */
export function concludeAccepted({ inDoubt, isUnsure, mayBeCollected }: ConsistentReceiver): Tally {
  return (votes, sender = null) => {
    if (sender === 'has' || sender === 'damaged')
      return mayBeCollected && !inDoubt ? concludeLone([...votes, 'lacks']) : 'take'
    if (sender === 'unknown' && !votes.includes('has')) return 'refuse'
    if (!inDoubt && !isUnsure) return concludeIntact(votes, sender)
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
 * Decides by the sender's vote, because all other replicas abstain. A sender that votes `lowFloor` has an old disk, and
 * one that votes `lacks` has sent an old hint. A damaged sender holds the last copy if the others may have lost theirs.
 */
function concludeBySender(
  sender: PeerCheckVote | null,
  others: readonly PeerCheckVote[]
): Conclusion {
  if (sender === null) return 'refuse'
  if (sender === 'has' || (sender === 'damaged' && others.includes('unsure'))) return 'take'
  return isWeakHold(sender) || sender === 'lacks' ? 'quarantine' : 'refuse'
}
