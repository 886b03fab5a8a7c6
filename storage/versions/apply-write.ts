import { AnnealError } from '../../core/errors.ts'
import type { ObjectKey } from '../rows/keys.ts'
import { type CausalContext, contextOfShown } from './causal-context.ts'
import type { DotGenerator } from './dot-generator.ts'
import {
  type ConflictMode,
  contextOf,
  hashContent,
  isLive,
  latestTimeOf,
  type Meta,
  merge,
  type Payload,
  timeMsMax,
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

/** A client's write, as the coordinator meets it. */
export interface Write {
  /** Null: a tombstone, which has no content type, meta or expiry whatever is said here. */
  readonly value: Uint8Array | null
  readonly contentType: string
  readonly meta: Meta
  /** 0: never expires. */
  readonly ttlMs: number
  /** What the writer had seen, and the latest time among it. */
  readonly context: VersionVector
  /** See `CausalContext`. */
  readonly headsOnly?: boolean
  readonly contextTimeMs: number
  /** A delete without a context covers all that the coordinator holds. */
  readonly coversAllHeld: boolean
}

export interface Coordinated {
  readonly versions: Versions
  readonly localActor: Actor
  /** The version that was minted. */
  readonly version: Version
  /** What the writer has seen from now on: its context, and its own write. */
  readonly context: VersionVector
  /** See `CausalContext`. */
  readonly headsOnly: boolean
  readonly contextTimeMs: number
}

/** What the coordinator holds for the key: its row, or nothing. */
export interface Held {
  readonly versions: Versions
  readonly localActor: Actor | null
}

export interface CoordinateRules {
  readonly mode: ConflictMode
  readonly siblingsMax: number
  /** Of the context that the writer is handed. */
  readonly contextEntriesMax: number
  /** Of all values together. */
  readonly objectBytesMax: number
  readonly nowMs: number
  /** What has expired is gone for good once it is written over, so the clock of this node alone must not decide it. */
  readonly expiryMs: () => number
}

const howToSettle = 'read it, merge the values, and write the result with the context of that read'
const nothing: Held = { versions: [], localActor: null }

/**
 * Mints a version and merges it into what this node holds. It is the merged object that goes to the other replicas, not
 * the new version alone: whoever sees this actor at the new counter should have all below it as well.
 *
 * What is dead here, tombstones and what has expired, gives way to every write: nobody is shown it, so no reader could
 * settle it, and what it has overwritten stays so by the past of the new version. A row thus grows by live siblings only.
 *
 * Errors: `too_many_siblings`, and `stale` where the row does not know the heads that the context has; then nothing has
 * changed but a counter that stays unused.
 */
export function coordinate(
  key: ObjectKey,
  held: Held | null,
  write: Write,
  dotGenerator: DotGenerator,
  rules: CoordinateRules
): Coordinated {
  const { versions, localActor } = held ?? nothing
  const { mode } = rules
  const known = contextOf(versions)
  if (dotGenerator.isAheadOfMe(write.context) || dotGenerator.isAheadOfMe(known))
    dotGenerator.renew()

  checkHeads(known, write, mode)
  const unseen = unseenBy(write, versions, rules)
  const rowTimeMs = latestTimeOf(versions)
  const generated = dotGenerator.generateDot(
    key,
    { localActor, context: known, timeMs: rowTimeMs, mode },
    unseen
  )
  const { dot } = generated
  addVector(known, write.context)
  const causalContext = without(
    condensed(known),
    unseen.map((version) => version.dot)
  )
  const timeMs = Math.max(rules.nowMs, write.contextTimeMs + 1, rowTimeMs + 1)
  const payload = payloadOf(write, timeMs, rules.nowMs)
  if (Math.max(timeMs, payload.expiresAtMs) > timeMsMax) {
    throw new AnnealError(
      'bad_request',
      'the time of the write, or its expiry, is beyond all dates'
    )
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
      `the key has ${versions.length} siblings and may have ${rules.siblingsMax}: ${howToSettle}`,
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
 * Heads name writes without what these had seen. A row that knows them has replaced all of that, or holds what did; on any
 * other row it would come back beside the new version.
 */
function checkHeads(known: VersionVector, { context, headsOnly }: Write, mode: ConflictMode): void {
  if (headsOnly !== true || mode === 'lww' || descends(known, context)) return
  throw staleContext()
}

export function staleContext(): AnnealError {
  return new AnnealError(
    'stale',
    'no replica that can be reached holds what the given Causal-Context has seen, and nothing was written: try again, or read the key and write with the Causal-Context of that answer'
  )
}

/**
 * The versions that stay beside the new one: they are live, and its writer has not seen them. A key that has no room left is
 * not to wait for a clock that is far behind: there the one of this node decides what has expired.
 */
function unseenBy(
  { value, context, coversAllHeld }: Write,
  versions: Versions,
  { mode, nowMs, expiryMs, siblingsMax, objectBytesMax }: CoordinateRules
): Versions {
  // Where the latest write wins it replaces all that is there.
  if (coversAllHeld || mode === 'lww') return []
  const unseen = versions.filter(({ dot }) => !covers(context, dot))
  if (unseen.every((version) => isLive(version, nowMs))) return unseen
  const bytes = valueBytesOf(versions) + (value?.length ?? 0)
  const hasRoom = versions.length < siblingsMax && bytes <= objectBytesMax
  return unseen.filter(
    (version) =>
      isLive(version, nowMs) || (!version.tombstone && hasRoom && isLive(version, expiryMs()))
  )
}

/**
 * What the writer has seen from now on. Where its version is alone in the row, that is all that the row knows. Otherwise the
 * past of the version has more: what was replaced by siblings that the writer has not seen. In a context it would delete
 * that on replicas which have not got those siblings yet, and may never get them.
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
  if (isWhole || entriesMax === Number.POSITIVE_INFINITY) {
    const seen = copyOf(isWhole ? context : causalContext)
    addDot(seen, own)
    if (seen.size <= entriesMax) return { context: seen, headsOnly: false }
  }
  return { context: new Map([[own.actor, own.counter]]), headsOnly: true }
}

/**
 * Every read of the key holds them all, and every write sends them to every replica. What settles the key leaves one
 * version, and what covers as much as it adds makes nothing worse: neither is refused, whatever came from elsewhere.
 */
function checkBytes(held: Versions, merged: Versions, objectBytesMax: number): void {
  if (merged.length < 2) return
  const objectBytes = valueBytesOf(merged)
  if (objectBytes <= objectBytesMax || objectBytes <= valueBytesOf(held)) return
  throw new AnnealError(
    'too_many_siblings',
    `with this write the ${merged.length} siblings of the key would have ${objectBytes} bytes together, and they may have ${objectBytesMax}: ${howToSettle}`,
    { siblings: held.length, objectBytes, objectBytesMax }
  )
}

function valueBytesOf(versions: Versions): number {
  return versions.reduce((sum, { size }) => sum + size, 0)
}

/** Times of versions keep to the order of causes, also where some clock was ahead; an expiry counts from now. */
function payloadOf(write: Write, timeMs: number, nowMs: number): Payload {
  const { value, contentType, meta, ttlMs } = write
  if (value === null) {
    return { tombstone: true, contentType: '', meta: [], timeMs, expiresAtMs: 0, size: 0, value }
  }
  const expiresAtMs = ttlMs === 0 ? 0 : nowMs + ttlMs
  return { tombstone: false, contentType, meta, timeMs, expiresAtMs, size: value.length, value }
}
