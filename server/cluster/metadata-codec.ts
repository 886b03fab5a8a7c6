import { create } from '@bufbuild/protobuf'
import * as schema from '../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { nothingStaged } from '../../ring/layout.ts'
import { decodeLayouts, decodeStaged, encodeLayout, encodeStaged } from '../../ring/layout-codec.ts'
import { type ClusterMetadata, type Member, validateMetadata } from './cluster-metadata.ts'

export function encodeMetadata(metadata: ClusterMetadata): schema.ClusterMetadata {
  const members = [...metadata.members.values()].map((member) => ({
    ...member,
    version: BigInt(member.version)
  }))
  const { id, layouts, staged } = metadata
  return create(schema.ClusterMetadataSchema, {
    members,
    id: id ?? '',
    layouts: layouts.map(encodeLayout),
    ...(staged.version > 0 && { staged: encodeStaged(staged) })
  })
}

/** Errors: DecodeError. */
export function decodeMetadata(wire: schema.ClusterMetadata): ClusterMetadata {
  const metadata = {
    members: new Map(wire.members.map((member) => [member.id, memberFrom(member)])),
    id: wire.id === '' ? null : wire.id,
    layouts: decodeLayouts(wire.layouts),
    staged: wire.staged ? decodeStaged(wire.staged) : nothingStaged
  }
  validateMetadata(metadata)
  return metadata
}

// Validation follows the cast below and refuses unknown states.
function memberFrom({ $typeName, $unknown, ...wire }: schema.Member): Member {
  return { ...wire, state: wire.state as Member['state'], version: Number(wire.version) }
}
