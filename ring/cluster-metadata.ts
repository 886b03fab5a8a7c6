import { ByteWriter, toHex } from '../core/bytes.ts'
import { DecodeError } from '../core/errors.ts'
import { hash128 } from '../core/hash.ts'
import { metadataBucketsMax, metadataMembersMax } from '../core/limits.ts'
import { validateBucketRecord, writeBucketRecord } from './bucket-record.ts'
import { BucketTable } from './bucket-table.ts'
import { mergeClusterIds, validateClusterIds } from './cluster-identity.ts'
import { compareMembers, type Member, validateMember, writeMember } from './member.ts'
import { mergeRecords } from './merge-records.ts'

export type { BucketProperties, BucketRecord, QuorumSpec } from './bucket-record.ts'
export type { Member, MemberState } from './member.ts'

/**
 * What every node holds, persists and gossips about the cluster: a state-based CRDT (Shapiro et al. 2011), in which
 * every record is a maximum over what was ever said, so that nodes that heard the same things in any order agree.
 */
export interface ClusterMetadata {
  /** By member id. Removed members stay: the ring is worked out from them too, and their ids must not return. */
  readonly members: ReadonlyMap<string, Member>
  /** Buckets with the default properties have no record unless they had others before. In a message there may be some of the records only. */
  readonly buckets: BucketTable
  /** The cluster has taken writes: from now on a change of the ring moves data. Never taken back. */
  readonly sealed: boolean
  /** See `ClusterIdentity`. */
  readonly ids: readonly string[]
}

export const emptyMetadata: ClusterMetadata = {
  members: new Map(),
  buckets: BucketTable.empty,
  sealed: false,
  ids: []
}

/**
 * Joins two valid documents: commutative, associative, idempotent. Answers `a` itself where `b` adds nothing to it.
 * The union can exceed the limits that whoever adds a record keeps to; what is read may be larger by far. New records
 * beyond even that are left out: nobody could read the document any more, its own node at the next start included.
 */
export function mergeMetadata(a: ClusterMetadata, b: ClusterMetadata): ClusterMetadata {
  let room = metadataMembersMax - a.members.size
  const members = mergeRecords(a.members, b.members, compareMembers, () => room-- > 0)
  const buckets = a.buckets.merge(b.buckets)
  const sealed = a.sealed || b.sealed
  const ids = mergeClusterIds(a.ids, b.ids)
  const isSame = members === a.members && buckets === a.buckets && ids === a.ids
  return isSame && sealed === a.sealed ? a : { members, buckets, sealed, ids }
}

/** Equal for equal documents and only for those, whatever the order of the maps: 32 hexadecimal digits. */
export function metadataDigest(metadata: ClusterMetadata): string {
  const writer = new ByteWriter(4096)
  writer.uint8(metadata.sealed ? 1 : 0).varint(metadata.members.size)
  for (const [, member] of sortedByName(metadata.members)) writeMember(writer, member)
  writer.varint(metadata.buckets.size)
  for (const [name, record] of sortedByName(metadata.buckets)) {
    writeBucketRecord(writer.string(name), record)
  }
  // Nothing at all where there are none, so that release 0.1 comes to the same digest.
  for (const id of metadata.ids) writer.string(id)
  return toHex(hash128(writer.finish()))
}

/** By UTF-16 code units, which unlike a locale are the same everywhere. */
function sortedByName<Value>(records: Iterable<[string, Value]>): readonly [string, Value][] {
  return [...records].sort(([a], [b]) => (a < b ? -1 : 1))
}

/**
 * Checks a document that a peer sent or a disk kept, before anything is worked out from it. The types of the fields are
 * not taken on trust either.
 *
 * Errors: DecodeError that names the record and what is wrong with it.
 */
export function validateMetadata(metadata: ClusterMetadata): void {
  const { members, buckets, sealed, ids } = metadata
  validateClusterIds(ids)
  if (typeof sealed !== 'boolean') throw new DecodeError('the metadata lacks its seal flag')
  checkSize('members', members.size, metadataMembersMax)
  checkSize('buckets', buckets.size, metadataBucketsMax)
  for (const [id, member] of members) {
    validateMember(member)
    if (member.id !== id) throw new DecodeError(`member ${member.id} is filed under another id`)
  }
  for (const [name, record] of buckets) validateBucketRecord(name, record)
}

function checkSize(what: string, size: number, max: number): void {
  if (size > max) throw new DecodeError(`the metadata has ${size} ${what}, more than ${max}`)
}
