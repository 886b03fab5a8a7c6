import { ByteWriter, toHex } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import { hash128 } from '../../core/hash.ts'
import { metadataMembersMax } from '../../core/limits.ts'
import { mergeLayouts, mergeStaged, nothingStaged, type Staged } from '../../ring/layout.ts'
import { compareMembers, validateMember, writeMember } from '../../ring/member.ts'
import { mergeRecords } from '../../ring/merge-records.ts'
import type { Topology } from '../../ring/topology.ts'

export type { Member, MemberState } from '../../ring/member.ts'
export type { QuorumSpec } from '../../ring/replication.ts'
export type { BucketProperties, BucketRecord } from './buckets/bucket-record.ts'

/**
 * The state that every node stores and gossips. It is a state-based CRDT (Shapiro et al. 2011): nodes that have merged
 * the same updates agree, whatever the order.
 */
export interface ClusterMetadata extends Topology {
  /** Drawn together with layout 0, and never changed. Null on an empty node, which belongs to no cluster. */
  readonly id: string | null
  readonly staged: Staged
}

export const emptyMetadata: ClusterMetadata = {
  members: new Map(),
  id: null,
  layouts: [],
  staged: nothingStaged
}

/**
 * Merges two valid states with the same id; returns `a` itself if `b` adds nothing. Drops new records beyond the size that nodes can
 * decode, since this node could not restart with them.
 */
export function mergeMetadata(a: ClusterMetadata, b: ClusterMetadata): ClusterMetadata {
  let room = metadataMembersMax - a.members.size
  const members = mergeRecords(a.members, b.members, compareMembers, () => room-- > 0)
  const merged: ClusterMetadata = {
    members,
    id: a.id,
    layouts: mergeLayouts(a.layouts, b.layouts),
    staged: mergeStaged(a.staged, b.staged)
  }
  const isSame = Object.entries(merged).every(([name, part]) => part === a[name as keyof typeof a])
  return isSame ? a : merged
}

/** Hashes the canonical encoding. */
export function metadataDigest(metadata: ClusterMetadata): string {
  const writer = new ByteWriter(4096)
  writer.string(metadata.id ?? '').varint(metadata.members.size)
  for (const [, member] of sortedByName(metadata.members)) writeMember(writer, member)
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
  const { id: clusterId, members, layouts } = metadata
  if (clusterId !== null) validateClusterId(clusterId)
  if ((clusterId === null) !== (layouts.length === 0)) {
    throw new DecodeError('the metadata must have both a cluster id and a layout, or neither')
  }
  checkSize('members', members.size, metadataMembersMax)
  for (const [id, member] of members) {
    validateMember(member)
    if (member.id !== id) throw new DecodeError(`member ${member.id} is filed under another id`)
  }
}

/** Errors: DecodeError. */
export function validateClusterId(id: string): void {
  if (/^[0-9a-f]{32}$/.test(id)) return
  throw new DecodeError(`the cluster id ${JSON.stringify(id)} is not 32 hexadecimal digits`)
}

function checkSize(what: string, size: number, max: number): void {
  if (size > max) throw new DecodeError(`the metadata has ${size} ${what}, more than ${max}`)
}
