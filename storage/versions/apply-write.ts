import { assert } from '../../core/assert.ts'
import { AnnealError } from '../../core/errors.ts'
import { sumOf } from '../../core/lists.ts'
import { bytesOfPatch, type PatchGroup } from '../documents/patch.ts'
import type { ObjectKey } from '../rows/keys.ts'
import type { DotGenerator } from './dot-generator.ts'
import { isKnown, merge } from './merge.ts'
import { valueBytesOf } from './object-codec.ts'
import { type CausalContext, contextOfShown } from './shortened-context.ts'
import { checkSiblingLimits, type SiblingLimits } from './sibling-limits.ts'
import type { WriteStamp } from './stamp.ts'
import { nextTimestamp, timeMsMax } from './timestamp.ts'
import {
  type ConflictMode,
  contextOf,
  hashContent,
  isLive,
  latestTimeOf,
  type Meta,
  type Payload,
  type Version,
  type Versions
} from './version.ts'
import {
  type Actor,
  addDot,
  addVector,
  condensed,
  covers,
  type Dot,
  descends,
  emptyVector,
  epochOf,
  incarnationOf,
  isOfIncarnation,
  makeActor,
  type VersionVector,
  without
} from './version-vector.ts'

/** One of several values that a single write stores side by side. */
export interface Sibling {
  readonly value: Uint8Array
  readonly contentType: string
  readonly meta: Meta
  /** The time of expiry, or 0 for never. */
  readonly expiresAtMs: number
}

/** A client's put or delete. */
export interface Write {
  /** Null writes a tombstone, which ignores content type, meta and expiry. */
  readonly value: Uint8Array | null
  readonly contentType: string
  readonly meta: Meta
  /** The time to live, or 0 for never. */
  readonly ttlMs: number
  /** An absolute expiry. Unless it is 0, it replaces `ttlMs`. */
  readonly expiresAtMs?: number
  /** Further values. A replica stores all of them with `value`, or none. */
  readonly siblings?: readonly Sibling[]
  /** The client's causal context. `contextTimeMs` is the latest time in it. */
  readonly context: VersionVector
  /** See `CausalContext`. */
  readonly headsOnly?: boolean
  /**
   * Whether the row has just merged the heads, or they have been collected. The row then holds nothing that they
   * superseded.
   */
  readonly headsFetched?: boolean
  readonly contextTimeMs: number
  /** A delete without a context supersedes all versions that the coordinator holds. */
  readonly coversAllHeld: boolean
  /** Set if a replica has stamped the write. The stamp then replaces the context and the times. */
  readonly stamp?: WriteStamp | undefined
  /** Set for a document. The coordinator computes the value, and `context` names the heads that it must know. */
  readonly group?: PatchGroup | undefined
}

/** The row after a write, and the client's next causal context, which includes that write. */
export interface AppliedWrite extends Held, CausalContext {
  /** The new version. The versions of `Write.siblings` have higher counters of the same incarnation. */
  readonly version: Version

  readonly contextTimeMs: number
}

/** The coordinator's row. */
export interface Held {
  readonly versions: Versions
  readonly localActor: Actor | null
}

export interface WriteRules extends SiblingLimits {
  readonly mode: ConflictMode
  readonly contextEntriesMax: number
  readonly nowMs: number
  /** The time for expiry, or 0 if it is unconfirmed. Superseding is final, so a guess must not decide it. */
  readonly expiryMs: () => number
  /** Whether a dot is at or below the watermark. By default, none is. */
  readonly isProven?: (dot: Dot) => boolean
}

const nothing: Held = { versions: [], localActor: null }
/** While the watermark does not rise, a context keeps this many of a coordinator's earlier gaps. */
const unprovenGapsMax = 8

/**
 * Creates a version and merges it into the row. The caller replicates the merged object, because a replica that sees
 * the new counter must also have the lower ones. Every write supersedes tombstones and expired versions, which no
 * client could see and resolve.
 *
 * Errors: `too_many_siblings`; `stale` if the row does not know the heads of the context.
 */
export function applyWrite(
  key: ObjectKey,
  held: Held | null,
  write: Write,
  dotGenerator: DotGenerator,
  rules: WriteRules
): AppliedWrite {
  const { applied, added } = addVersions(key, held, write, dotGenerator, rules)
  for (const version of added) dotGenerator.noteOnRow(key, version, rules.mode)
  dotGenerator.closeStamps(key, (open) => isKnown(applied.versions, open, rules.mode))
  return applied
}

/** Like `applyWrite`, but the caller stores nothing, and the write needs no values. */
export function stampWrite(
  key: ObjectKey,
  held: Held | null,
  write: Write,
  dotGenerator: DotGenerator,
  rules: WriteRules
): AppliedWrite & { readonly stamp: WriteStamp } {
  const { applied, added } = addVersions(key, held, write, dotGenerator, rules)
  dotGenerator.openStamps(key, added)
  const unseen = applied.versions.filter((one) => !added.includes(one)).map(({ dot }) => dot)
  return { ...applied, stamp: { versions: added, unseen } }
}

/**
 * Merges a stamped write into the row. That changes nothing if the row holds or supersedes an earlier attempt. The result
 * has no context for the client, which comes with the stamp.
 *
 * Errors: `too_many_siblings`.
 */
export function applyStamped(
  key: ObjectKey,
  held: Held,
  write: Write,
  dotGenerator: DotGenerator,
  rules: WriteRules
): AppliedWrite {
  const { mode } = rules
  const added = [write, ...(write.siblings ?? [])].map((content, i): Version => {
    const stamp = write.stamp?.versions[i]
    assert(stamp !== undefined, 'each value of a stamped write has a stamp')
    const { dot, causalContext, timeMs, expiresAtMs } = stamp
    const payload = payloadOf({ ...write, ...content, ttlMs: 0, expiresAtMs }, timeMs, 0)
    return { ...payload, dot, causalContext, contentHash: hashContent(dot, payload) }
  })
  const versions = added.reduce((merged, one) => merge(merged, [one], mode), held.versions)
  checkSiblingLimits(held.versions, versions, rules)
  const [version, last] = [added[0], added.at(-1)]
  assert(version !== undefined && last !== undefined, 'a write has a version')
  const row = {
    ...held,
    context: contextOf(held.versions),
    timeMs: latestTimeOf(held.versions),
    mode
  }
  const isOwn = isOfIncarnation(last.dot.actor, dotGenerator.incarnation)
  const actor = isOwn ? dotGenerator.noteStampOnRow(key, row, last) : null
  if (actor !== null) dotGenerator.closeStamps(key, (open) => isKnown(versions, open, mode))
  const localActor = actor ?? held.localActor
  return { versions, localActor, version, context: emptyVector, headsOnly: false, contextTimeMs: 0 }
}

function addVersions(
  key: ObjectKey,
  held: Held | null,
  write: Write,
  dotGenerator: DotGenerator,
  rules: WriteRules
): { applied: AppliedWrite; added: Versions } {
  let applied = addVersion(key, held, write, dotGenerator, rules)
  const added = [applied.version]
  for (const sibling of write.siblings ?? []) {
    // With the same context, a sibling supersedes nothing that this write has added.
    const next = { ...write, ...sibling, ttlMs: 0, coversAllHeld: false }
    const { versions, localActor, version } = addVersion(key, applied, next, dotGenerator, rules)
    applied = { ...applied, versions, localActor }
    added.push(version)
  }
  return { applied, added }
}

function addVersion(
  key: ObjectKey,
  held: Held | null,
  write: Write,
  dotGenerator: DotGenerator,
  rules: WriteRules
): AppliedWrite {
  const { versions, localActor } = held ?? nothing
  const { mode } = rules
  const known = contextOf(versions)
  if (dotGenerator.isAheadOfMe(write.context) || dotGenerator.isAheadOfMe(known))
    dotGenerator.renew()

  checkHeads(known, write)
  const unseen = unseenBy(write, versions, rules)
  const rowTimeMs = latestTimeOf(versions)
  // With `lww`, the write wins over any version that the row has lost, so its interval needs no gap.
  const epochMin = mode === 'lww' ? 0 : dotGenerator.rememberedSince(key)
  const generated = dotGenerator.generateDot(
    key,
    { localActor, context: known, timeMs: rowTimeMs, mode, epochMin },
    unseen
  )
  const { dot } = generated
  // Stamps that were never stored leave gaps between the intervals. Below the oldest open stamp, the row lacks no write.
  const [oldest] = dotGenerator.openStampsOf(key)
  const counter = Math.min(epochOf(dot.actor), oldest?.dot.counter ?? dot.counter) - 1
  let actor = generated.localActor
  if (epochMin > epochOf(actor)) {
    closeProvenGaps(known, { actor, counter }, rules)
    actor = makeActor(incarnationOf(actor), epochMin)
  }
  if (counter >= epochOf(actor)) addDot(known, { actor, counter })
  addVector(known, write.context)
  const unseenDots = unseen.map((version) => version.dot)
  const causalContext = without(condensed(known), unseenDots)
  const coversUnseen = unseenDots.some((sibling) => covers(causalContext, sibling))
  assert(!coversUnseen, 'a write supersedes no sibling that its client has not seen')
  const timeMs = nextTimestamp(rules.nowMs, Math.max(write.contextTimeMs, rowTimeMs))
  const payload = payloadOf(write, timeMs, rules.nowMs)
  if (Math.max(timeMs, payload.expiresAtMs) > timeMsMax) {
    throw new AnnealError('bad_request', 'the time or expiry of the write is out of range')
  }
  const version: Version = {
    ...payload,
    dot,
    causalContext,
    contentHash: hashContent(dot, payload)
  }

  const merged = merge(versions, [version], mode)
  checkSiblingLimits(versions, merged, rules)
  return {
    versions: merged,
    localActor: generated.localActor,
    version,
    ...contextOfWriter(write, version, merged, versions, rules.contextEntriesMax),
    contextTimeMs: Math.max(write.contextTimeMs, timeMs)
  }
}

/**
 * Closes gaps of a row's context within an interval. A write to a row that the coordinator does not remember leaves a gap,
 * because the row may have lost a sibling. A proof of that write would have revealed the loss. See decision 0008.
 */
function closeProvenGaps(
  known: Map<Actor, number>,
  { actor, counter }: Dot,
  { isProven }: WriteRules
): void {
  const epochs = [...condensed(known).keys()]
    .filter((other) => other > actor && isOfIncarnation(other, incarnationOf(actor)))
    .map(epochOf)
    .filter((epoch) => epoch - 1 <= counter)
  const end = epochs.findLast(
    (epoch, i) => i < epochs.length - unprovenGapsMax || isProven?.({ actor, counter: epoch })
  )
  if (end !== undefined) addDot(known, { actor, counter: end - 1 })
}

/**
 * Throws `stale` unless the row knows the heads of the context. Otherwise the versions that they superseded would
 * survive.
 */
export function checkHeads(known: VersionVector, write: Write): void {
  const { context, headsOnly, headsFetched } = write
  if (headsOnly !== true || headsFetched === true) return
  if (!descends(known, context)) throw staleContext()
}

/** Gives the write the full causal context of `versions`, which may be too large for a header. */
export function superseding(write: Write, versions: Versions): Write {
  if (versions.length === 0) return write
  return { ...write, context: contextOf(versions), contextTimeMs: latestTimeOf(versions) }
}

export function staleContext(): AnnealError {
  return new AnnealError(
    'stale',
    'no reachable replica has the writes in this Causal-Context, and nothing was written: try again, or read the key and use its new Causal-Context',
    { stored: false }
  )
}

/**
 * The live versions that the client has not seen, which stay as siblings. If the key is full, this node's clock alone
 * decides what has expired.
 */
function unseenBy(
  { value, context, coversAllHeld }: Write,
  versions: Versions,
  { mode, nowMs, expiryMs, siblingsMax, objectBytesMax }: WriteRules
): Versions {
  if (coversAllHeld || mode === 'lww') return []
  const unseen = versions.filter((one) => !covers(context, one.dot))
  if (unseen.every((version) => isLive(version, nowMs))) return unseen
  const bytes = valueBytesOf(versions) + (value?.length ?? 0)
  const hasRoom = versions.length < siblingsMax && bytes <= objectBytesMax
  return unseen.filter(
    (version) =>
      isLive(version, nowMs) || (!version.tombstone && hasRoom && isLive(version, expiryMs()))
  )
}

/**
 * The client's next context. It must exclude versions that only unseen siblings superseded: it would delete them on
 * replicas that may never receive those siblings.
 */
function contextOfWriter(
  { context, headsOnly }: Write,
  { dot, causalContext }: Version,
  merged: Versions,
  held: Versions,
  entriesMax: number
): CausalContext {
  if (merged.length === 1) return contextOfShown(merged, entriesMax)
  const own = { actor: makeActor(incarnationOf(dot.actor), dot.counter), counter: dot.counter }
  const hasSeen = (version: Version) => merged.includes(version) || covers(context, version.dot)
  const isWhole = headsOnly !== true && held.every(hasSeen)
  if (isWhole || entriesMax === Infinity) {
    const seen = new Map(isWhole ? context : causalContext)
    addDot(seen, own)
    if (seen.size <= entriesMax) return { context: seen, headsOnly: false }
  }
  return { context: new Map([[own.actor, own.counter]]), headsOnly: true }
}

/**
 * Builds the payload of a write. `timeMs` follows causality and may be ahead of the clock, so the expiry counts from
 * `nowMs`.
 */
function payloadOf(write: Write, timeMs: number, nowMs: number): Payload {
  const { value, contentType, meta, ttlMs } = write
  if (value === null) {
    return { tombstone: true, contentType: '', meta: [], timeMs, expiresAtMs: 0, size: 0, value }
  }
  const expiresAtMs = write.expiresAtMs || (ttlMs === 0 ? 0 : nowMs + ttlMs)
  return { tombstone: false, contentType, meta, timeMs, expiresAtMs, size: value.length, value }
}

/** Returns the bytes of the values or patches in a write. */
export function bytesOfWrite({
  value,
  siblings = [],
  group
}: Pick<Write, 'value' | 'siblings' | 'group'>): number {
  if (group !== undefined) return sumOf(group.patches, bytesOfPatch)
  return siblings.reduce((sum, sibling) => sum + sibling.value.length, value?.length ?? 0)
}
