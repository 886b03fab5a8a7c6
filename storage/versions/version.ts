import { assert } from '../../core/assert.ts'
import { firstIndex } from '../../core/binary-search.ts'
import { ByteWriter, equalBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { hash128 } from '../../core/hash.ts'
import type { Actor, Dot, VersionVector } from './version-vector.ts'
import {
  addDot,
  addVector,
  compareDots,
  covers,
  encodeDot,
  formatDot,
  incarnationOf,
  makeActor,
  sameDot
} from './version-vector.ts'

export type ConflictMode = 'siblings' | 'lww'

/** Names in lower case, ordered by name, each name once. */
export type Meta = readonly (readonly [name: string, value: string])[]

/** The latest time that a Date can represent. */
export const timeMsMax = 8.64e15

/** The content of a write. A tombstone has no content type, meta or value. */
export interface Payload {
  readonly tombstone: boolean
  readonly contentType: string
  readonly meta: Meta
  /** Milliseconds since 1970. Later than every version that the client had seen. */
  readonly timeMs: number
  /** 0: never. */
  readonly expiresAtMs: number
  /** Bytes of the value. */
  readonly size: number
  /** Null for a tombstone, and for a large value that was not read. */
  readonly value: Uint8Array | null
}

/** One write. A dot always has the same payload, on every node. */
export interface Version extends Payload {
  readonly dot: Dot
  /** The writes that this version supersedes. */
  readonly causalContext: VersionVector
  /** 16 bytes over dot and payload, computed by the coordinator. */
  readonly contentHash: Uint8Array
}

/** An object: versions ordered by dot, none of which supersedes another. */
export type Versions = readonly Version[]

export function hashContent(dot: Dot, payload: Payload): Uint8Array {
  const writer = hashed.clear()
  encodeDot(writer, dot)
  writer
    .uint8(payload.tombstone ? 1 : 0)
    .varint(payload.timeMs)
    .varint(payload.expiresAtMs)
  writer.string(payload.contentType).varint(payload.meta.length)
  for (const [name, value] of payload.meta) writer.string(name).string(value)
  writer.varint(payload.size)
  if (payload.value === null) {
    assert(payload.size === 0, 'the content of a version is hashed with its value at hand')
    return hash128(writer.finish())
  }
  return hash128(writer.finish(), payload.value)
}

// Reused by `hashContent`.
const hashed = new ByteWriter(1024)

/** Equal if and only if two objects have the same versions. Ignores causal contexts. */
export function hashObject(versions: Versions): Uint8Array {
  const [first] = versions
  if (first !== undefined && versions.length === 1) return first.contentHash
  return hash128(...versions.map((version) => version.contentHash))
}

/**
 * The union by dot, without superseded versions (dotted version vectors, Preguiça et al. 2010). Commutative,
 * associative and idempotent. Errors: `internal` if a dot has two payloads.
 */
export function merge(a: Versions, b: Versions, mode: ConflictMode): Versions {
  const [left] = a
  const [right] = b
  if (right === undefined) return mode === 'lww' ? greatest(a) : a
  if (left === undefined) return mode === 'lww' ? greatest(b) : b
  if (mode === 'lww' && a.length === 1 && b.length === 1) return [greaterOf(left, right)]
  const union = unionByDot(a, b)
  if (mode === 'lww') return greatest(union)
  if (union.length > comparedEachMax) return notSuperseded(union)
  return union.filter(
    (version) =>
      !union.some((other) => other !== version && covers(other.causalContext, version.dot))
  )
}

/** Up to this many versions, comparing all pairs is faster. */
const comparedEachMax = 16

/** Filters in O(n log n): a version stays if no interval but its own contains its dot. Positions sort like actors. */
function notSuperseded(versions: Versions): Versions {
  const position = (actor: Actor, counter: number) => makeActor(incarnationOf(actor), counter)
  const positions = versions.map(({ dot }) => position(dot.actor, dot.counter))
  const starts: string[] = []
  const ends: string[] = []
  const ownCounts = versions.map(({ causalContext }, i) => {
    const at = positions[i] ?? ''
    let own = 0
    for (const [start, counter] of causalContext) {
      const end = position(start, counter)
      if (end < start) continue
      starts.push(start)
      ends.push(end)
      if (start <= at && at <= end) own++
    }
    return own
  })
  starts.sort()
  ends.sort()
  return versions.filter((_, i) => {
    const at = positions[i] ?? ''
    const begun = firstIndex(starts.length, (j) => (starts[j] ?? '') > at)
    const ended = firstIndex(ends.length, (j) => (ends[j] ?? '') >= at)
    return begun - ended === ownCounts[i]
  })
}

/** Keeps the greatest (time, dot). Times follow causality, so `lww` needs no causal contexts. */
function greatest(versions: Versions): Versions {
  if (versions.length < 2) return versions
  return [versions.reduce((a, b) => greaterOf(a, b))]
}

function greaterOf(a: Version, b: Version): Version {
  if (compareDots(a.dot, b.dot) === 0) return sameVersion(a, b)
  return isLater(b, a) ? b : a
}

/** An unknown time counts as the earliest. */
export interface Timed {
  readonly dot: Dot
  readonly timeMs: number | null
}

/** The order of `lww`. Merge and anti-entropy must both use it. */
export function isLater(a: Timed, b: Timed): boolean {
  const aMs = a.timeMs ?? 0
  const bMs = b.timeMs ?? 0
  return aMs !== bMs ? aMs > bMs : compareDots(a.dot, b.dot) > 0
}

function unionByDot(a: Versions, b: Versions): Version[] {
  const union: Version[] = []
  let i = 0
  let j = 0
  while (true) {
    const left = a[i]
    const right = b[j]
    if (left === undefined) return union.concat(b.slice(j))
    if (right === undefined) return union.concat(a.slice(i))
    const order = compareDots(left.dot, right.dot)
    if (order === 0) union.push(sameVersion(left, right))
    else union.push(order < 0 ? left : right)
    if (order <= 0) i++
    if (order >= 0) j++
  }
}

function sameVersion(a: Version, b: Version): Version {
  if (!equalBytes(a.contentHash, b.contentHash)) {
    throw new AnnealError('internal', `dot ${formatDot(a.dot)} stands for two different payloads`)
  }
  return a.value === null && b.value !== null ? b : a
}

/** Joins the dots and causal contexts of the versions. */
export function contextOf(versions: Versions): Map<Actor, number> {
  const context = new Map<Actor, number>()
  for (const version of versions) {
    addVector(context, version.causalContext)
    addDot(context, version.dot)
  }
  return context
}

export function latestTimeOf(versions: Versions): number {
  let latest = 0
  for (const version of versions) if (version.timeMs > latest) latest = version.timeMs
  return latest
}

/** Neither a tombstone nor expired. */
export function isLive(version: Version, nowMs: number): boolean {
  return !version.tombstone && (version.expiresAtMs === 0 || version.expiresAtMs > nowMs)
}

/**
 * The time since the version was deleted or expired; negative before that. A future timestamp delays it: once
 * collected, the version would beat the next write on replicas that still hold it.
 */
export function deadForMs({ tombstone, timeMs, expiresAtMs }: Version, nowMs: number): number {
  if (!tombstone && expiresAtMs === 0) return Number.NEGATIVE_INFINITY
  return nowMs - Math.max(timeMs, expiresAtMs)
}

/** Removes collectable versions. With `lww` the losers go too, or they would reappear. */
export function withoutThose(
  versions: Versions,
  mode: ConflictMode,
  mayGo: (version: Version) => boolean
): Versions {
  if (!versions.some(mayGo)) return versions
  const held = merge(versions, [], mode)
  return versions.filter((version) => held.includes(version) && !mayGo(version))
}

export function hasDot(versions: Versions, dot: Dot): boolean {
  return versions.some((version) => sameDot(version.dot, dot))
}

export function sameVersions(a: Versions, b: Versions): boolean {
  return (
    a.length === b.length &&
    a.every((version, i) => {
      const other = b[i]
      return other !== undefined && compareDots(version.dot, other.dot) === 0
    })
  )
}

/** Whether the version has a large value that was not read. */
export function lacksValue(version: Version): boolean {
  return version.value === null && !version.tombstone
}
