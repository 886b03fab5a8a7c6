import { isLater } from '../../storage/versions/merge.ts'
import {
  type ConflictMode,
  deadForMs,
  isLive,
  type Version,
  type Versions
} from '../../storage/versions/version.ts'
import { compareDots, covers, type Dot, formatDot } from '../../storage/versions/version-vector.ts'
import { coversVersion, isAtOrBelow, type WatermarkVector } from '../tombstones/watermark-vector.ts'

/**
 * What another replica says of a version that came up again. `claims`: it holds it, but cannot answer for all that the
 * asking node knows to be proven, so that its disk may be an old copy. `damaged`: neither can it, but only since it has found
 * damage there. `unsure`: it lacks it, but may have lost it in a crash without knowing, or has overwritten it with what others
 * may not have yet.
 */
export type Vote = 'has' | 'claims' | 'damaged' | 'lacks' | 'unsure' | 'unknown'

/** What one replica says of some versions, in their order. */
export interface Votes {
  readonly votes: readonly Vote[]
  /** All that it can answer for. */
  readonly floor: WatermarkVector
}

/** `take`: it was lost here. `quarantine`: it was overwritten or deleted, and everybody knew. `refuse`: not known yet. */
export type Conclusion = 'take' | 'quarantine' | 'refuse'

/** By `formatDot` of the version. */
export type Conclusions = ReadonlyMap<string, Conclusion>

export const noConclusions: Conclusions = new Map()

export interface IngestRules {
  readonly mode: ConflictMode
  readonly watermark: WatermarkVector
  /** Tells tombstones and expired versions from live ones. */
  readonly nowMs: number
  /** For how long what is dead is kept whatever is proven. */
  readonly graceMs: number
  /**
   * Rows of the partition were found damaged, and the watermark is what this node could answer for without that: only what
   * lives is suspicious.
   */
  readonly inDoubt?: boolean
}

export type Arrival =
  | { readonly kind: 'take'; readonly versions: Versions; readonly quarantined: Versions }
  | { readonly kind: 'consult'; readonly suspects: Versions }
  | { readonly kind: 'refuse'; readonly suspects: Versions }

const nothing: Versions = []

/**
 * Whether what arrives may be merged into what is held. A version at or below the watermark was here once. If neither it
 * nor anything that overwrote it is here now, it was either lost or rightly let go, and absence alone does not tell
 * which: the other replicas are consulted, and `conclusions` is what came of it. An object is taken whole or not at all,
 * because its pasts would claim the part that was left out.
 */
export function decideIngest(
  held: Versions,
  arriving: Versions,
  rules: IngestRules,
  conclusions: Conclusions = noConclusions
): Arrival {
  const { watermark } = rules
  if (watermark.size === 0 || !arriving.some(({ dot }) => isAtOrBelow(watermark, dot))) {
    return { kind: 'take', versions: arriving, quarantined: nothing }
  }
  const versions: Version[] = []
  const quarantined: Version[] = []
  const suspects: Version[] = []
  let refused = false
  for (const version of arriving) {
    const { dot } = version
    const isDead = rules.inDoubt === true && !isLive(version, rules.nowMs)
    const isNew = isDead || !isAtOrBelow(watermark, dot) || isKnown(held, version, rules.mode)
    const spent = isNew ? null : spentOf(held, version, rules)
    const conclusion = isNew || spent === 'kept' ? 'take' : conclusions.get(formatDot(dot))
    if (conclusion === 'take') versions.push(version)
    else if (spent === 'gone') continue
    else if (conclusion === 'quarantine') quarantined.push(version)
    else suspects.push(version)
    refused ||= conclusion === 'refuse'
  }
  if (refused) return { kind: 'refuse', suspects }
  if (suspects.length > 0) return { kind: 'consult', suspects }
  return { kind: 'take', versions, quarantined }
}

/** Held, or overwritten by what is held. Where the latest write wins, a later one has overwritten all earlier ones. */
export function isKnown(held: Versions, version: Version, mode: ConflictMode): boolean {
  return held.some((other) => {
    if (compareDots(other.dot, version.dot) === 0 || covers(other.causalContext, version.dot))
      return true
    return mode === 'lww' && isLater(other, version)
  })
}

/**
 * What becomes of a version that is dead, proven, and buries nothing here, so that it is no resurrection whoever brings it;
 * null: it is another one. `gone`: it would be collected as soon as it was taken, as a late or repeated delete. `kept`: a
 * tombstone that the other replicas keep for a while, and that was lost here. A value that has expired lately is neither: it
 * may have been deleted before, and whoever still holds it would go on offering it.
 */
function spentOf(
  held: Versions,
  version: Version,
  { mode, watermark, nowMs, graceMs }: IngestRules
): 'gone' | 'kept' | null {
  if (isLive(version, nowMs) || !coversVersion(watermark, version)) return null
  const buries =
    mode === 'lww' ? held.length > 0 : held.some(({ dot }) => covers(version.causalContext, dot))
  if (buries) return null
  if (deadForMs(version, nowMs) >= graceMs) return 'gone'
  return version.tombstone ? 'kept' : null
}

/**
 * What this replica says when it is consulted. `behind`: it has an old copy of its disk, or a new one, so that what it
 * lacks proves nothing; what it holds it says, and the other side sees that it cannot answer for it. What was overwritten
 * here is not gone before all have what took its place: this may be the only replica that does.
 */
export function voteOn(
  dot: Dot,
  held: Versions,
  watermark: WatermarkVector,
  behind: boolean,
  mode: ConflictMode
): Vote {
  if (held.some((version) => compareDots(version.dot, dot) === 0)) return 'has'
  if (behind || !isAtOrBelow(watermark, dot)) return 'unknown'
  // Where the latest write wins it need not have seen what it replaced.
  const hasReplaced = ({ causalContext }: Version) => mode === 'lww' || covers(causalContext, dot)
  const isReplaced = held.some(
    (version) => hasReplaced(version) && !isAtOrBelow(watermark, version.dot)
  )
  return isReplaced ? 'unsure' : 'lacks'
}

/**
 * Of the opinions of all replicas but the receiver and the sender, and, where that is a replica, what the sender says
 * itself. With nobody to ask nothing is concluded: otherwise one lost row would take the other copies with it. What all
 * others claim is taken though none can answer for it: two old disks would have to have come back at once. Who is unsure does
 * not speak against anybody: two nodes that lost a row in one crash would take the third copy with them.
 */
export function conclude(votes: readonly Vote[], sender: Vote | null = null): Conclusion {
  if (votes.includes('has')) return 'take'
  const sure = votes.filter((vote) => vote !== 'unsure')
  if (sure.length === 0) return concludeAlone(sender, votes.length > 0)
  if (sure.every((vote) => vote === 'lacks')) return 'quarantine'
  const isHeldBySender = sender === null || sender === 'has' || isClaim(sender)
  return sure.every(isClaim) && isHeldBySender ? 'take' : 'refuse'
}

function isClaim(vote: Vote): boolean {
  return vote === 'claims' || vote === 'damaged'
}

/** As `conclude`, where nobody is known to hold the version, so that nobody can lose it. */
export function concludeUnheld(votes: readonly Vote[], sender: Vote | null = null): Conclusion {
  return conclude(
    votes.map((vote) => (vote === 'unsure' ? 'lacks' : vote)),
    sender
  )
}

/**
 * As `conclude`, for a node that has found rows of the partition damaged: most of what arrives was lost there. It takes
 * everything but what all others have let go and its sender cannot answer for, as from an old disk.
 */
export function concludeInDoubt(votes: readonly Vote[], sender: Vote | null = null): Conclusion {
  const sure = votes.filter((vote) => vote !== 'unsure')
  const isGone = sure.length > 0 && sure.every((vote) => vote === 'lacks')
  return isGone && sender !== 'has' ? 'quarantine' : 'take'
}

/**
 * There is only the sender besides: either it can answer for what it holds, or it has come back with an old disk. What its
 * row lacks it has as an old hint. Where it has merely found damage, and others may have lost the version, it holds the last copy.
 */
function concludeAlone(sender: Vote | null, isAnybodyUnsure: boolean): Conclusion {
  if (sender === 'has' || (sender === 'damaged' && isAnybodyUnsure)) return 'take'
  return sender !== null && (isClaim(sender) || sender === 'lacks') ? 'quarantine' : 'refuse'
}
