/**
 * The states of a document live and expire together. Their headers decide it, so that listings, counts and collection
 * need not read their values. See docs/internals/documents.md.
 */
import type { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { decodeDots, encodeDots } from './dots-codec.ts'
import { decodeTimestamp, encodeTimestamp } from './timestamp.ts'
import { type Dot, formatDot } from './version-vector.ts'

/** The part of a version's header that only the state of a document has. */
export interface Lifetime {
  /** The time of the first patch that the state holds. */
  readonly createdMs: number
  /** The time of its last patch. */
  readonly patchedMs: number
  /** The expiry with the highest rank counts. The rank of a TTL is the timestamp of the patch that named it. */
  readonly expiryRank: number
  /** The siblings that a delta has deleted whole. */
  readonly deleted: readonly Dot[]
}

/** The fields of a `Version` that decide how long it lives. */
interface Header {
  readonly dot: Dot
  readonly tombstone: boolean
  readonly expiresAtMs: number
  readonly lifetime?: Lifetime | undefined
}

export type WithLifetime<V = Header> = V & { readonly lifetime: Lifetime }

export function isState<V extends Header>(version: V): version is WithLifetime<V> {
  return version.lifetime !== undefined
}

export function expiryOf({ expiresAtMs }: Pick<Header, 'expiresAtMs'>): number {
  return expiresAtMs || Infinity
}

/**
 * Maps each state that is not deleted to the state whose expiry it shares. A state that was created or patched after that
 * expiry belongs to the next document under the key.
 */
export function sharedExpiries<V extends Header>(
  versions: readonly V[]
): Map<WithLifetime<V>, WithLifetime<V>> {
  const states = versions.filter(isState)
  const deleted = new Set(states.flatMap(({ lifetime }) => lifetime.deleted.map(formatDot)))
  const shared = new Map<WithLifetime<V>, WithLifetime<V>>()
  let rest = states
    .filter(({ tombstone, dot }) => !tombstone && !deleted.has(formatDot(dot)))
    .sort((a, b) => a.lifetime.createdMs - b.lifetime.createdMs)
  while (rest[0] !== undefined) {
    const winner = rest.reduce((best, next) => (overrides(next, best) ? next : best))
    const endMs = expiryOf(winner)
    const outlives = (one: WithLifetime<V>) =>
      one.lifetime.patchedMs >= endMs && expiryOf(one) > endMs
    for (const one of rest) if (!outlives(one)) shared.set(one, winner)
    rest = rest.filter(outlives)
  }
  return shared
}

function overrides({ lifetime }: WithLifetime, other: WithLifetime): boolean {
  return lifetime.expiryRank > other.lifetime.expiryRank && lifetime.createdMs < expiryOf(other)
}

/** The states that are neither deleted nor expired. */
export function liveStates<V extends Header>(
  versions: readonly V[],
  nowMs: number
): WithLifetime<V>[] {
  return [...sharedExpiries(versions)].flatMap(([one, by]) => (expiryOf(by) > nowMs ? [one] : []))
}

export function expiredStates<V extends Header>(
  versions: readonly V[],
  nowMs: number
): WithLifetime<V>[] {
  return [...sharedExpiries(versions)].flatMap(([one, by]) => (expiryOf(by) > nowMs ? [] : [one]))
}

export function encodeLifetime(writer: ByteWriter, lifetime: Lifetime): void {
  const { createdMs, patchedMs, expiryRank, deleted } = lifetime
  for (const timeMs of [createdMs, patchedMs, expiryRank]) encodeTimestamp(writer, timeMs)
  writer.lengthPrefixed(encodeDots(deleted))
}

/** Errors: DecodeError. */
export function decodeLifetime(reader: ByteReader): Lifetime {
  return {
    createdMs: decodeTimestamp(reader),
    patchedMs: decodeTimestamp(reader),
    expiryRank: decodeTimestamp(reader),
    deleted: decodeDots(reader.lengthPrefixed())
  }
}
