import { AnnealError } from '../../core/errors.ts'
import { bytesOfPatch, type PatchGroup } from '../documents/patch.ts'
import type { ObjectKey } from '../rows/keys.ts'
import type { DotGenerator } from './dot-generator.ts'
import { merge } from './merge.ts'
import {
  type Attempt,
  hasSeenWrite,
  isTwin,
  withoutOldAttempts,
  withoutTwins
} from './repeated-writes.ts'
import { type CausalContext, contextOfShown } from './shortened-context.ts'
import { nextTimestamp, timeMsMax } from './timestamp.ts'
import {
  type ConflictMode,
  contextOf,
  hashContent,
  isLive,
  keepsState,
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
  copyOf,
  covers,
  descends,
  incarnationOf,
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
  /** Set for a forwarded write. Then `context` covers the earlier attempts that may have left a copy. */
  readonly attempt?: Attempt | undefined
  /** Set for a document. The coordinator computes the value, and `context` names the heads that it must know. */
  readonly group?: PatchGroup | undefined
}

/** The part of a new version that its client is told about. */
export type Copy = Pick<Version, 'dot' | 'timeMs' | 'expiresAtMs' | 'contentHash'>

export interface AppliedWrite {
  readonly versions: Versions
  readonly localActor: Actor
  /** The new version. The versions of `Write.siblings` have higher counters of the same incarnation. */
  readonly version: Version
  /** The client's next causal context, which includes this write. */
  readonly context: VersionVector
  /** See `CausalContext`. */
  readonly headsOnly: boolean
  readonly contextTimeMs: number
}

/** The outcome of a write, whether this node has created its version or adopted that of an earlier attempt. */
export interface CoordinatedWrite extends Omit<AppliedWrite, 'version' | 'localActor'> {
  readonly version: Copy
}

/** The coordinator's row before the write. */
export interface Held {
  readonly versions: Versions
  readonly localActor: Actor | null
}

export interface WriteRules {
  readonly mode: ConflictMode
  readonly siblingsMax: number
  readonly contextEntriesMax: number
  readonly objectBytesMax: number
  readonly nowMs: number
  /** A conservative time for expiry. Superseding is final, so one clock must not decide it. */
  readonly expiryMs: () => number
}

const howToResolve = 'read it, merge the values, and write the result with the context of that read'
const nothing: Held = { versions: [], localActor: null }

/**
 * Creates a version and merges it into the row. The caller replicates the merged object, because a replica that sees
 * the new counter must also have the lower ones. Every write supersedes tombstones, twins and expired versions, which no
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
  let applied = addVersion(key, held, write, dotGenerator, rules)
  for (const sibling of write.siblings ?? []) {
    // With the same context, a sibling supersedes nothing that this write has added.
    const next = { ...write, ...sibling, ttlMs: 0, coversAllHeld: false }
    const { versions, localActor } = addVersion(key, applied, next, dotGenerator, rules)
    applied = { ...applied, versions, localActor }
  }
  return applied
}

/**
 * Adopts the version that an earlier attempt of the write has created, if the row holds or supersedes it. `remembered`
 * is such a version from this replica's memory. Returns null if the write needs a version of its own.
 */
export function adoptWrite(
  versions: Versions,
  write: Write,
  remembered: Copy | null,
  { mode, contextEntriesMax }: WriteRules
): CoordinatedWrite | null {
  const held = withoutTwins(versions).find(({ attempt }) => attempt?.actor === write.attempt?.actor)
  const version = held ?? remembered
  if (version === null) return null
  const hasLost = mode === 'lww' && latestTimeOf(versions) > version.timeMs
  if (!hasLost && !covers(contextOf(versions), version.dot)) return null
  const { counter } = version.dot
  const actor = makeActor(incarnationOf(version.dot.actor), counter)
  const headsOnly = write.headsOnly === true || write.context.size >= contextEntriesMax
  const context = copyOf(headsOnly ? new Map() : write.context)
  addDot(context, { actor, counter })
  return { versions, version, context, headsOnly, contextTimeMs: version.timeMs }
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
  const generated = dotGenerator.generateDot(
    key,
    { localActor, context: known, timeMs: rowTimeMs, mode },
    unseen
  )
  const { dot } = generated
  addVector(known, write.context)
  const unseenDots = unseen.map((version) => version.dot)
  const causalContext = withoutOldAttempts(without(condensed(known), unseenDots), rules.nowMs)
  const timeMs = nextTimestamp(rules.nowMs, Math.max(write.contextTimeMs, rowTimeMs))
  const content = payloadOf(write, timeMs, rules.nowMs)
  const payload = write.attempt === undefined ? content : { ...content, attempt: write.attempt }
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
  if (merged.length > rules.siblingsMax && merged.length > versions.length) {
    throw new AnnealError(
      'too_many_siblings',
      `the key has ${versions.length} siblings and may have ${rules.siblingsMax}: ${howToResolve}`,
      { siblings: versions.length, siblingsMax: rules.siblingsMax }
    )
  }
  checkBytes(versions, merged, rules.objectBytesMax)
  dotGenerator.noteOnRow(key, version, mode)
  return {
    versions: merged,
    localActor: generated.localActor,
    version,
    ...contextOfWriter(write, version, merged, versions, rules.contextEntriesMax),
    contextTimeMs: Math.max(write.contextTimeMs, timeMs)
  }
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

export function staleContext(): AnnealError {
  return new AnnealError(
    'stale',
    'no reachable replica has the writes in this Causal-Context, and nothing was written: try again, or read the key and use its new Causal-Context'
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
  const unseen = versions.filter(
    (one) => !hasSeenWrite(context, one, versions) && !isTwin(one, versions)
  )
  if (unseen.every((version) => isLive(version, nowMs))) return unseen
  const bytes = valueBytesOf(versions) + (value?.length ?? 0)
  const hasRoom = versions.length < siblingsMax && bytes <= objectBytesMax
  return unseen.filter(
    (version) =>
      isLive(version, nowMs) ||
      keepsState(version) ||
      (!version.tombstone && hasRoom && isLive(version, expiryMs()))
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
  const hasSeen = (version: Version) =>
    merged.includes(version) || hasSeenWrite(context, version, held)
  const isWhole = headsOnly !== true && held.every(hasSeen)
  if (isWhole || entriesMax === Number.POSITIVE_INFINITY) {
    const seen = copyOf(isWhole ? context : causalContext)
    addDot(seen, own)
    if (seen.size <= entriesMax) return { context: seen, headsOnly: false }
  }
  return { context: new Map([[own.actor, own.counter]]), headsOnly: true }
}

/** Limits the total size of siblings. A write that does not increase it is always allowed. */
function checkBytes(held: Versions, merged: Versions, objectBytesMax: number): void {
  if (merged.length < 2) return
  const objectBytes = valueBytesOf(merged)
  if (objectBytes <= objectBytesMax || objectBytes <= valueBytesOf(held)) return
  throw new AnnealError(
    'too_many_siblings',
    `with this write the ${merged.length} siblings of the key would have ${objectBytes} bytes together, and they may have ${objectBytesMax}: ${howToResolve}`,
    { siblings: held.length, objectBytes, objectBytesMax }
  )
}

function valueBytesOf(versions: Versions): number {
  return versions.reduce((sum, { size }) => sum + size, 0)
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

/** The bytes of the values that a write brings. */
export function bytesOf({
  value,
  siblings = [],
  group
}: Pick<Write, 'value' | 'siblings' | 'group'>): number {
  if (group !== undefined) return group.patches.reduce((sum, one) => sum + bytesOfPatch(one), 0)
  return siblings.reduce((sum, sibling) => sum + sibling.value.length, value?.length ?? 0)
}
