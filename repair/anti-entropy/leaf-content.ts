import { asBuffer } from '../../core/bytes.ts'
import { hash64 } from '../../core/hash.ts'
import { kibi, leavesPerPartition } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import type { LeavesRequest } from '../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { partitionOf } from '../../ring/ring-position.ts'
import type { LeafCandidates } from '../../storage/merkle/leaf-listing.ts'
import type { LeafPlace } from '../../storage/merkle/merkle-trees.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { type Version, type Versions, withoutCollectable } from '../../storage/versions/version.ts'
import type { SessionFacts } from '../tombstones/watermark-facts.ts'
import { digestLengths } from './column-codec.ts'
import type { AbsenceRule, ComparedLeaf, ComparedRow } from './session-ports.ts'

/** The time in which a write normally reaches all replicas. A younger difference is compared again before repair. */
export const replicationMs = 2000

/** A leaf as a session sees it. Collectable versions and dropped rows count as absent, because the peer may have deleted them. */
export interface LeafContent {
  /** The rows without their collectable versions. */
  readonly rows: readonly ComparedRow[]
  /** The rows that have collectable versions, as they are stored. */
  readonly collectable: readonly ComparedRow[]
}

/** Returns the versions that are not collectable, as the same array if that is all of them. */
export function presentVersions(
  facts: SessionFacts,
  partition: number,
  versions: Versions,
  rule: AbsenceRule
): Versions {
  const isAbsent = (version: Version) =>
    (version.tombstone || version.expiresAtMs > 0) && facts.collectable(partition, version, rule)
  return withoutCollectable(versions, isAbsent)
}

/** The most bytes of row keys that one side takes from its log for one request, and that the candidates of a leaf may have. */
export const candidateBytesMax = 256 * kibi

/** Returns the number of a leaf across all partitions. */
export function numberOfLeaf({ partition, leaf }: LeafPlace): number {
  return partition * leavesPerPartition + leaf
}

/** Sorts the keys into the leaves, each of them once. It ignores the keys of other leaves. */
export function candidatesIn(
  leaves: readonly number[],
  keys: readonly ObjectKey[],
  partitionCount: number
): LeafCandidates[] {
  const distinct = new Map(keys.map((key) => [key.id, key]))
  const byLeaf = Map.groupBy(distinct.values(), ({ ringPosition }) =>
    partitionOf(ringPosition, partitionCount * leavesPerPartition)
  )
  return leaves.map((leaf) => ({
    partition: Math.floor(leaf / leavesPerPartition),
    leaf: leaf % leavesPerPartition,
    candidates: byLeaf.get(leaf) ?? []
  }))
}

/** Counts the rows that a listing has read. A lookup counts even if it finds no row. */
export function rowsReadFor(listings: readonly ComparedLeaf[]): number {
  return sumOf(listings, ({ candidates, entries }) => (candidates ?? entries).length)
}

/** Names a row within its leaf. With the salt of the session, two keys that collide do not collide in the next one. */
export function keyDigestOf(salt: Uint8Array, key: ObjectKey): number {
  return asBuffer(hash64(salt, key.row)).readUIntBE(0, digestLengths.key)
}

/** Selects the rows of a leaf whose key digest has `share` in its last `shareBits` bits. */
export type LeafShare = Pick<LeavesRequest, 'share' | 'shareBits'>

export function inShare(leaf: ComparedLeaf, { share, shareBits }: LeafShare, salt: Uint8Array) {
  const isIn = ({ key }: ComparedRow) => keyDigestOf(salt, key) % 2 ** shareBits === share
  return shareBits === 0 ? leaf : { ...leaf, entries: leaf.entries.filter(isIn) }
}

/** Returns the part of a key digest by which the initiator asks for a row. */
export function prefixOf(keyDigest: number): number {
  return Math.floor(keyDigest / 2 ** (8 * (digestLengths.key - digestLengths.keyPrefix)))
}

/**
 * Returns how much longer the latest version may still be replicating. A time far in the future counts as old, or a
 * skewed clock would block the repair of the row.
 */
export function youngMsOf(versions: Versions, nowMs: number): number {
  let leftMs = 0
  for (const { timeMs } of versions) {
    const ageMs = nowMs - timeMs
    if (ageMs > -replicationMs) leftMs = Math.max(leftMs, replicationMs - Math.max(0, ageMs))
  }
  return leftMs
}

/** Estimates the size of these versions in a message. */
export function estimateBytes(key: ObjectKey, versions: readonly Pick<Version, 'size'>[]): number {
  const versionOverheadBytes = 96
  return key.row.length + sumOf(versions, ({ size }) => size + versionOverheadBytes)
}
