import { create, toBinary } from '@bufbuild/protobuf'
import { checkInput, DecodeError } from '../../core/errors.ts'
import { chunkedBytesMax, metadataMembersMax } from '../../core/limits.ts'
import { mapById } from '../../core/lists.ts'
import { compareById } from '../../core/order.ts'
import { decodeMessage } from '../../core/protobuf.ts'
import * as schema from '../../proto/gen/anneal/peer/v1/records_pb.ts'
import { mergeLayouts, mergeStaged, nothingStaged, type Staged } from '../../ring/layout.ts'
import { decodeLayouts, decodeStaged, encodeLayout, encodeStaged } from '../../ring/layout-codec.ts'
import { compareMembers, type Member, validateMember } from '../../ring/member.ts'
import type { MembershipState } from '../../ring/ring.ts'
import { metadataKindName, type RecordKind } from './table/records.ts'

/**
 * The state that every node stores and gossips. It is a state-based CRDT (Shapiro et al. 2011): nodes that have merged
 * the same updates agree, whatever the order.
 */
export interface ClusterMetadata extends MembershipState {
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
 * The metadata as a record of the gossiped table. It is one record, because a layout and the states of its members must
 * change together.
 */
export const metadataKind: RecordKind<ClusterMetadata> = {
  name: metadataKindName,
  recordsMax: 1,
  valueBytesMax: chunkedBytesMax,
  /** The members are sorted, so that equal metadata has equal bytes. */
  encode({ id, members, layouts, staged }) {
    const sorted = [...members.values()].sort(compareById)
    const message = create(schema.ClusterMetadataSchema, {
      members: sorted.map((member) => ({ ...member, version: BigInt(member.version) })),
      id: id ?? '',
      layouts: layouts.map(encodeLayout),
      ...(staged.version > 0 && { staged: encodeStaged(staged) })
    })
    return toBinary(schema.ClusterMetadataSchema, message)
  },
  decode(bytes, key) {
    checkInput(key === '', 'the record of the cluster metadata has a key')
    const wire = decodeMessage(schema.ClusterMetadataSchema, bytes)
    const metadata = {
      members: mapById(wire.members.map(memberFrom)),
      id: wire.id || null,
      layouts: decodeLayouts(wire.layouts),
      staged: wire.staged ? decodeStaged(wire.staged) : nothingStaged
    }
    validateMetadata(metadata)
    return metadata
  },
  merge(ours, theirs) {
    if (ours.id === theirs.id) return mergeMetadata(ours, theirs)
    // An empty node adopts the first cluster that it hears of. Two clusters never merge.
    return ours.id === null ? theirs : ours
  },
  // A restart makes an empty node forget the nodes that it has met.
  isTransient: ({ id }) => id === null
}

/**
 * Merges two valid states with the same id; returns `a` itself if `b` adds nothing. Drops new records beyond the size that nodes can
 * decode, since this node could not restart with them.
 */
export function mergeMetadata(a: ClusterMetadata, b: ClusterMetadata): ClusterMetadata {
  const room = metadataMembersMax - a.members.size
  const added = [...b.members].filter(([id]) => !a.members.has(id)).slice(0, room)
  const changed = [...b.members].filter(([id, record]) => {
    const known = a.members.get(id)
    return known !== undefined && compareMembers(record, known) > 0
  })
  const updates = [...changed, ...added]
  const members = updates.length === 0 ? a.members : new Map([...a.members, ...updates])
  const layouts = mergeLayouts(a.layouts, b.layouts)
  const staged = mergeStaged(a.staged, b.staged)
  const isSame = members === a.members && layouts === a.layouts && staged === a.staged
  return isSame ? a : { members, id: a.id, layouts, staged }
}

// Validation follows the cast below and refuses unknown states.
function memberFrom({ $typeName, $unknown, ...wire }: schema.Member): Member {
  return { ...wire, state: wire.state as Member['state'], version: Number(wire.version) }
}

/** Checks metadata from a peer or a disk. Errors: DecodeError. */
export function validateMetadata(metadata: ClusterMetadata): void {
  const { id: clusterId, members, layouts } = metadata
  if (clusterId !== null) validateClusterId(clusterId)
  checkInput(
    (clusterId === null) === (layouts.length === 0),
    'the metadata must have both a cluster id and a layout, or neither'
  )
  if (members.size > metadataMembersMax) {
    throw new DecodeError(
      `the metadata has ${members.size} members, more than ${metadataMembersMax}`
    )
  }
  for (const [id, member] of members) {
    validateMember(member)
    if (member.id !== id) throw new DecodeError(`member ${member.id} is filed under another id`)
  }
}

/** Checks the form of a cluster id. Errors: DecodeError. */
export function validateClusterId(id: string): void {
  if (/^[0-9a-f]{32}$/.test(id)) return
  throw new DecodeError(`the cluster id ${JSON.stringify(id)} is not 32 hexadecimal digits`)
}
