import { ByteWriter, toHex } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import { hash128 } from '../../core/hash.ts'
import { metadataMembersMax } from '../../core/limits.ts'
import {
  type Layout,
  mergeLayouts,
  mergeStaged,
  nothingStaged,
  type Staged
} from '../../ring/layout.ts'
import { compareMembers, type Member, validateMember, writeMember } from '../../ring/member.ts'
import { mergeRecords } from '../../ring/merge-records.ts'
import type { Replication } from '../../ring/replication.ts'
import { type ClusterIdentity, mergeClusterIds, validateClusterIds } from './cluster-identity.ts'

export type { Member, MemberState } from '../../ring/member.ts'
export type { BucketProperties, BucketRecord, QuorumSpec } from './buckets/bucket-record.ts'

/**
 * The state that every node stores and gossips. It is a state-based CRDT (Shapiro et al. 2011): nodes that have merged
 * the same updates agree, whatever the order.
 */
export interface ClusterMetadata extends ClusterIdentity {
  /** By id. Removed members stay, because their ids must not return. */
  readonly members: ReadonlyMap<string, Member>
  /** The founders' number of replicas. Null until there is data, and from earlier releases. */
  readonly replication: Replication | null
  /** Sorted by `compareLayouts`. Empty until the first membership change. */
  readonly layouts: readonly Layout[]
  readonly staged: Staged
}

export const emptyMetadata: ClusterMetadata = {
  members: new Map(),
  sealed: false,
  ids: [],
  replication: null,
  layouts: [],
  staged: nothingStaged
}

/**
 * Merges two valid states; returns `a` itself if `b` adds nothing. Drops new records beyond the size that nodes can
 * decode, since this node could not restart with them.
 */
export function mergeMetadata(a: ClusterMetadata, b: ClusterMetadata): ClusterMetadata {
  let room = metadataMembersMax - a.members.size
  const members = mergeRecords(a.members, b.members, compareMembers, () => room-- > 0)
  const merged: ClusterMetadata = {
    members,
    sealed: a.sealed || b.sealed,
    ids: mergeClusterIds(a.ids, b.ids),
    replication: a.replication ?? b.replication,
    layouts: mergeLayouts(a.layouts, b.layouts),
    staged: mergeStaged(a.staged, b.staged)
  }
  const isSame = Object.entries(merged).every(([name, part]) => part === a[name as keyof typeof a])
  return isSame ? a : merged
}

/** Hashes the canonical encoding. */
export function metadataDigest(metadata: ClusterMetadata): string {
  const writer = new ByteWriter(4096)
  writer.uint8(metadata.sealed ? 1 : 0).varint(metadata.members.size)
  for (const [, member] of sortedByName(metadata.members)) writeMember(writer, member)
  // No count, so that metadata without ids has the digest that release 0.1 computes.
  for (const id of metadata.ids) writer.string(id)
  // Likewise, these add nothing until an operator changes the members.
  for (const { id, state, finishedMs, rowsMoved, bytesMoved } of metadata.layouts) {
    writer.string([id, state, finishedMs, rowsMoved, bytesMoved].join())
  }
  const { version, writer: stager, steps } = metadata.staged
  if (version > 0) writer.varint(version).string(stager).string(JSON.stringify(steps))
  return toHex(hash128(writer.finish()))
}

/** Sorts by UTF-16 code units, independently of the locale. */
function sortedByName<Value>(records: Iterable<[string, Value]>): readonly [string, Value][] {
  return [...records].sort(([a], [b]) => (a < b ? -1 : 1))
}

/** Checks metadata from a peer or a disk. Errors: DecodeError. */
export function validateMetadata(metadata: ClusterMetadata): void {
  const { members, sealed, ids } = metadata
  validateClusterIds(ids)
  if (typeof sealed !== 'boolean') throw new DecodeError('the metadata lacks its seal flag')
  checkSize('members', members.size, metadataMembersMax)
  for (const [id, member] of members) {
    validateMember(member)
    if (member.id !== id) throw new DecodeError(`member ${member.id} is filed under another id`)
  }
}

function checkSize(what: string, size: number, max: number): void {
  if (size > max) throw new DecodeError(`the metadata has ${size} ${what}, more than ${max}`)
}
